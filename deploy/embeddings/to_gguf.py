"""Downloads a MiniLM model of Sentence Transformers from Hugging Face, and converts it for llama.cpp.

Usage: to_gguf.py MODEL FILE.gguf

Needs the packages gguf and huggingface_hub. Unlike llama.cpp's own converter, it does not need PyTorch.
"""

import base64
import json
import sys
from pathlib import Path

import gguf
import numpy as np
from huggingface_hub import hf_hub_download

SUFFIXES = (".weight", ".bias")


def read_json(model, name):
    return json.loads(Path(hf_hub_download(model, name)).read_bytes())


def tensors(model):
    """Yields the name and the float32 values of each floating-point tensor."""
    data = np.memmap(hf_hub_download(model, "model.safetensors"), mode="r")
    start = 8 + int.from_bytes(bytes(data[:8]), "little")
    for name, entry in json.loads(bytes(data[8:start])).items():
        if entry.get("dtype") not in ("BF16", "F32"):
            continue
        first, end = entry["data_offsets"]
        values = np.array(data[start + first : start + end])
        if entry["dtype"] == "BF16":
            values = values.view(np.uint16).astype(np.uint32) << 16
        yield name, values.view(np.float32).reshape(entry["shape"])


def start_file(architecture, config):
    writer = gguf.GGUFWriter(None, architecture)
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(config["num_attention_heads"])
    return writer


def finish_file(writer, path):
    partial = Path(f"{path}.partial")
    writer.write_header_to_file(partial)
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
    partial.rename(path)


def add_word_pieces(writer, tokenizer):
    """Adds the tokenizer of an English model, and returns its number of tokens."""
    ids = tokenizer["model"]["vocab"]
    special = {token["content"] for token in tokenizer["added_tokens"]}
    tokens = sorted(ids, key=ids.get)

    def respell(token):
        # llama.cpp marks the first piece of a word, and BERT marks the others.
        if token in special:
            return token
        return token[2:] if token.startswith("##") else f"\u2581{token}"

    writer.add_tokenizer_model("bert")
    writer.add_token_list([respell(token) for token in tokens])
    writer.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
    writer.add_bos_token_id(ids["[CLS]"])
    writer.add_sep_token_id(ids["[SEP]"])
    writer.add_unk_token_id(ids["[UNK]"])
    writer.add_pad_token_id(ids["[PAD]"])
    return len(tokens)


def add_unigrams(writer, tokenizer):
    """Adds the tokenizer of a multilingual model, and returns its number of tokens."""
    tokens, scores = zip(*tokenizer["model"]["vocab"])
    types = dict.fromkeys(("<s>", "<pad>", "</s>", "<mask>"), gguf.TokenType.CONTROL) | {"<unk>": gguf.TokenType.UNKNOWN}
    normalizers = tokenizer["normalizer"].get("normalizers", [tokenizer["normalizer"]])
    characters = next(it["precompiled_charsmap"] for it in normalizers if it["type"] == "Precompiled")
    writer.add_tokenizer_model("t5")
    writer.add_token_list(list(tokens))
    writer.add_token_scores([float(score) for score in scores])
    writer.add_token_types([types.get(token, gguf.TokenType.NORMAL) for token in tokens])
    writer.add_add_space_prefix(True)
    writer.add_remove_extra_whitespaces(True)
    writer.add_precompiled_charsmap(base64.b64decode(characters))
    writer.add_bos_token_id(tokens.index("<s>"))
    writer.add_eos_token_id(tokens.index("</s>"))
    writer.add_sep_token_id(tokens.index("</s>"))
    writer.add_unk_token_id(tokens.index("<unk>"))
    writer.add_pad_token_id(tokens.index("<pad>"))
    writer.add_add_bos_token(True)
    writer.add_add_eos_token(True)
    return len(tokens)


def convert(model, path):
    config, tokenizer = (read_json(model, name) for name in ("config.json", "tokenizer.json"))
    if config["model_type"] != "bert" or not read_json(model, "1_Pooling/config.json")["pooling_mode_mean_tokens"]:
        sys.exit(f"{model} is not a BERT model with mean pooling; use llama.cpp's convert_hf_to_gguf.py")
    writer = start_file("bert", config)
    writer.add_layer_norm_eps(config["layer_norm_eps"])
    writer.add_causal_attention(False)
    writer.add_pooling_type(gguf.PoolingType.MEAN)
    writer.add_token_type_count(config["type_vocab_size"])
    writer.add_tokenizer_pre("default")
    # Only the vocabulary of word pieces is an object.
    add_tokenizer = add_word_pieces if isinstance(tokenizer["model"]["vocab"], dict) else add_unigrams
    token_count = add_tokenizer(writer, tokenizer)

    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.BERT, config["num_hidden_layers"])
    for name, values in tensors(model):
        if "word_embeddings" in name:
            values = values[:token_count].astype(np.float16)
        if "pooler" not in name:
            writer.add_tensor(names.get_name(name, SUFFIXES), values)
    finish_file(writer, path)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    convert(*sys.argv[1:])
