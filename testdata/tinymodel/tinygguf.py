#!/usr/bin/env python3
"""tinygguf.py OUT CALL ANSWER: write a model that llama-server and Ollama load.

It replies to a user with the tool call CALL (JSON with name and arguments) and to a tool result with ANSWER.
Attention is all zeros, so the last token alone picks the next one, and whole replies are single tokens.
llama-server aborts if CALL does not match an offered tool and its schema.
"""
import struct
import sys
from typing import Any

out, call, answer = sys.argv[1:]
TEMPLATE = r"""
{%- if tools %}{{ '<|im_start|>system\n' }}{% for t in tools %}{{ t | tojson }}{% endfor %}{{ '<|im_end|>\n' }}{% endif %}
{%- for m in messages %}
 {%- if m.role == 'tool' %}{{ '<|im_start|>user\n<tool_response>' + m.content + '</tool_response>' }}
 {%- else %}{{ '<|im_start|>' + m.role + '\n' + (m.content or '') }}
  {%- for c in m.tool_calls or [] %}
   {{- '<tool_call>\n{"name": "' + c.function.name + '", "arguments": ' }}{{ c.function.arguments | tojson }}{{ '}\n</tool_call>' }}
  {%- endfor %}
 {%- endif %}{{ '<|im_end|>\n' }}
{%- endfor %}
{%- if add_generation_prompt %}{{ '<|im_start|>assistant\n' }}{% endif %}""".strip()
END, AFTER_TOOL = "<|im_end|>", "</tool_response><|im_end|>\n<|im_start|>assistant\n"
CALL = "<tool_call>\n" + call + "\n</tool_call>"
vocab = [("<unk>", 2), ("<s>", 3), (END, 3)] + [("<0x%02X>" % b, 6) for b in range(256)]
vocab += [("\u2581", 1), (AFTER_TOOL, 4), (CALL, 4), (answer, 4)]
ids = {t: i for i, (t, _) in enumerate(vocab)}
follows = {"<0x0A>": CALL, AFTER_TOOL: answer}  # after any other token: END
V, D = len(vocab), 64
embed, output = [0.0] * (V * D), [0.0] * (V * D)
replies = [END, CALL, answer]
for t, i in ids.items():
    embed[i * D + replies.index(follows.get(t, END))] = 1.0
for k, t in enumerate(replies):
    output[ids[t] * D + k] = 10.0
tensors: list[tuple[str, list[int], list[float]]] = [("token_embd", [D, V], embed), ("output", [D, V], output)]
tensors += [(n, [D], [1.0] * D) for n in ("output_norm", "blk.0.attn_norm", "blk.0.ffn_norm")]
tensors += [("blk.0." + n, [D, D], [0.0] * D * D) for n in "attn_q attn_k attn_v attn_output ffn_gate ffn_up ffn_down".split()]


def pack(layout: str, *values: object) -> bytes:
    return struct.pack("<" + layout, *values)


def text(s: str) -> bytes:
    return pack("Q", len(s.encode())) + s.encode()


def value(v: Any) -> bytes:
    """Encode a metadata value, after the number of its GGUF type."""
    if isinstance(v, list):
        kind = {str: 8, int: 5, float: 6}[type(v[0])]
        return pack("IIQ", 9, kind, len(v)) + b"".join(value(x)[4:] for x in v)
    if isinstance(v, str):
        return pack("I", 8) + text(v)
    layout, kind = {bool: ("I?", 7), int: ("II", 4), float: ("If", 6)}[type(v)]
    return pack(layout, kind, v)


meta: dict[str, Any] = {"general.architecture": "llama", "general.file_type": 0, "tokenizer.chat_template": TEMPLATE}
meta |= {"llama." + k: v for k, v in {
    "context_length": 32768, "embedding_length": D, "block_count": 1, "feed_forward_length": D,
    "attention.head_count": 1, "attention.head_count_kv": 1, "attention.layer_norm_rms_epsilon": 1e-5}.items()}
meta |= {"tokenizer.ggml." + k: v for k, v in {
    "model": "llama", "tokens": [t for t, _ in vocab], "token_type": [k for _, k in vocab], "scores": [0.0] * V,
    "bos_token_id": 1, "eos_token_id": 2, "add_space_prefix": False}.items()}
head = b"GGUF" + pack("IQQ", 3, len(tensors), len(meta)) + b"".join(text(k) + value(v) for k, v in meta.items())
data = b""
for name, shape, weights in tensors:
    head += text(name + ".weight") + pack("I%dQIQ" % len(shape), len(shape), *shape, 0, len(data))
    data += pack("%df" % len(weights), *weights)
with open(out, "wb") as f:
    f.write(head + bytes(-len(head) % 32) + data)
