"""Downloads two small models from Hugging Face and converts them to GGUF for llama.cpp.

Usage: convert.py DIRECTORY

Writes chat.gguf and embeddings.gguf. It needs neither PyTorch nor llama.cpp's own converter.
"""

import sys
from pathlib import Path

import gguf

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "deploy" / "embeddings"))
from to_gguf import SUFFIXES, convert, finish_file, read_json, start_file, tensors

CHAT_MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
EMBEDDING_MODEL = "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2"
DIRECTORY = Path(sys.argv[1])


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
    finish_file(writer, DIRECTORY / "chat.gguf")


convert_chat_model()
convert(EMBEDDING_MODEL, DIRECTORY / "embeddings.gguf")
