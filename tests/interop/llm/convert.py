"""Downloads two small models from Hugging Face and converts them to GGUF for llama.cpp.

Usage: convert.py DIRECTORY

Writes chat.gguf and embeddings.gguf. It needs neither PyTorch nor llama.cpp's own converter.
"""

import base64
import json
import sys
from pathlib import Path

import gguf
import numpy as np
from huggingface_hub import hf_hub_download

CHAT_MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
EMBEDDING_MODEL = "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2"
DIRECTORY = Path(sys.argv[1])
SUFFIXES = (".weight", ".bias")


def download(model, name):
    return Path(hf_hub_download(model, name, cache_dir=DIRECTORY / "hub"))


def read_json(model, name):
    return json.loads(download(model, name).read_bytes())


def tensors(model):
    """Yields the name and the float32 values of each floating-point tensor."""
    data = np.memmap(download(model, "model.safetensors"), mode="r")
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


def finish_file(writer, name):
    partial = DIRECTORY / f"{name}.partial"
    writer.write_header_to_file(partial)
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
    partial.rename(DIRECTORY / name)


def convert_chat_model():
    config, tokenizer = (read_json(CHAT_MODEL, name) for name in ("config.json", "tokenizer.json"))
    writer = start_file("llama", config)
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_rope_freq_base(config["rope_theta"])

    ids, merges = tokenizer["model"]["vocab"], tokenizer["model"]["merges"]
    special = {token["id"] for token in tokenizer["added_tokens"]}
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(sorted(ids, key=ids.get))
    writer.add_token_types([gguf.TokenType.CONTROL if at in special else gguf.TokenType.NORMAL for at in range(len(ids))])
    writer.add_token_merges([merge if isinstance(merge, str) else " ".join(merge) for merge in merges])
    writer.add_bos_token_id(config["bos_token_id"])
    writer.add_eos_token_id(config["eos_token_id"])
    writer.add_add_bos_token(False)
    writer.add_chat_template(read_json(CHAT_MODEL, "tokenizer_config.json")["chat_template"])

    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    head_counts = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    for name, values in tensors(CHAT_MODEL):
        # llama.cpp expects the two halves of each rotary head to be interleaved.
        if heads := head_counts.get(name.split(".")[-2]):
            values = values.reshape(heads, 2, len(values) // heads // 2, -1).swapaxes(1, 2).reshape(values.shape)
        # conda-forge's llama.cpp generates tokens four times as fast from 8-bit weights as from 16-bit floats.
        kind = gguf.GGMLQuantizationType.Q8_0 if values.ndim == 2 else gguf.GGMLQuantizationType.F32
        writer.add_tensor(names.get_name(name, SUFFIXES), gguf.quantize(values, kind), raw_dtype=kind)
    finish_file(writer, "chat.gguf")


def convert_embedding_model():
    config, tokenizer = (read_json(EMBEDDING_MODEL, name) for name in ("config.json", "tokenizer.json"))
    writer = start_file("bert", config)
    writer.add_layer_norm_eps(config["layer_norm_eps"])
    writer.add_causal_attention(False)
    writer.add_pooling_type(gguf.PoolingType.MEAN)
    writer.add_token_type_count(config["type_vocab_size"])

    tokens, scores = zip(*tokenizer["model"]["vocab"])
    types = dict.fromkeys(("<s>", "<pad>", "</s>", "<mask>"), gguf.TokenType.CONTROL) | {"<unk>": gguf.TokenType.UNKNOWN}
    normalizers = tokenizer["normalizer"].get("normalizers", [tokenizer["normalizer"]])
    characters = next(it["precompiled_charsmap"] for it in normalizers if it["type"] == "Precompiled")
    writer.add_tokenizer_model("t5")
    writer.add_tokenizer_pre("default")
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

    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.BERT, config["num_hidden_layers"])
    for name, values in tensors(EMBEDDING_MODEL):
        if "word_embeddings" in name:
            values = values[: len(tokens)].astype(np.float16)
        if "pooler" not in name:
            writer.add_tensor(names.get_name(name, SUFFIXES), values)
    finish_file(writer, "embeddings.gguf")


convert_chat_model()
convert_embedding_model()
