"""Signs a webhook request with a provider's library. Usage: peer.py wechat|twilio ARGUMENTS_JSON"""

import json
import sys
import time


def wechat(token, aes_key, app_id, xml):
    """Returns the query and the body of a request in safe mode."""
    import xmltodict
    from wechatpy.crypto import WeChatCrypto
    from wechatpy.utils import WeChatSigner

    timestamp, nonce = str(int(time.time())), "1372623149"
    body = WeChatCrypto(token, aes_key, app_id).encrypt_message(xml, nonce, timestamp)
    signer = WeChatSigner()
    signer.add_data(token, timestamp, nonce)
    query = {
        "signature": signer.signature,
        "timestamp": timestamp,
        "nonce": nonce,
        "encrypt_type": "aes",
        "msg_signature": xmltodict.parse(body)["xml"]["MsgSignature"],
    }
    return {"query": query, "body": body}


def twilio(auth_token, url, form):
    """Returns the value of `X-Twilio-Signature`."""
    from twilio.request_validator import RequestValidator

    return RequestValidator(auth_token).compute_signature(url, form)


print(json.dumps({"wechat": wechat, "twilio": twilio}[sys.argv[1]](*json.loads(sys.argv[2]))))
