//! The code that a company pastes into its pages to show the chat widget.
//!
//! Invariant: the script is the same for every account and every set of addresses, so a page's
//! Content-Security-Policy can allow it by one hash. All that varies is in attributes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kit::Addresses;
use ring::digest::{SHA256, digest};

use crate::v1;

/// Imports `ui/widget/loader.js` from the first host that responds, and tries the next one after two
/// seconds. Unlike a script element, a hanging import does not delay the page's `load` event, and
/// Trusted Types allow it. It is one line, so that an editor's indentation cannot change its hash.
const SCRIPT: &str = concat!(
    "(async tag=>{let ok;",
    "const wait=ms=>new Promise(end=>setTimeout(end,ms));",
    "for(const host of tag.dataset.hosts.split(' '))",
    "ok||await Promise.race([wait(2000),",
    "import(host+'/widget.js').then(()=>ok=Antiphon._adopt(tag,host),()=>{})]);",
    "await wait(5000);",
    "const text=tag.dataset.unavailable;",
    "if(!ok&&text)document.body.append(Object.assign(document.createElement('p'),{",
    "id:'antiphon-unavailable',role:'status',textContent:text,onclick(){this.remove()},",
    "style:'position:fixed;right:1em;bottom:0;padding:.5em;border:1px solid;",
    "background:Canvas;color:CanvasText'}))",
    "})(document.currentScript)",
);
const UNAVAILABLE: &str = "Chat is unavailable right now.";

pub(crate) fn code(addresses: &Addresses, account: &str) -> v1::GetEmbedCodeResponse {
    let account = account.replace('&', "&amp;").replace('"', "&quot;");
    let mut hosts = vec![addresses.public().to_owned()];
    for site in addresses.sites() {
        if !hosts.contains(&site.url) {
            hosts.push(site.url);
        }
    }
    let hosts = hosts.join(" ");
    let hash = STANDARD.encode(digest(&SHA256, SCRIPT.as_bytes()));
    v1::GetEmbedCodeResponse {
        html: format!(
            "<script data-account=\"{account}\" data-hosts=\"{hosts}\" \
             data-unavailable=\"{UNAVAILABLE}\">{SCRIPT}</script>"
        ),
        content_security_policy: format!("script-src 'sha256-{hash}' {hosts}; frame-src {hosts}"),
    }
}
