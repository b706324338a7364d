"""`python bench/embeddings.py WORDNET FILE`: embeds WordNet's definitions with all-MiniLM-L6-v2, for `bench.vectors`.

WORDNET is the folder of Debian's package wordnet-base, /usr/share/wordnet.  The model is its quantised ONNX form from Hugging Face.  This
needs onnxruntime, tokenizers 1 and huggingface_hub, but not dsdb, and takes six minutes of one core.
"""

import random
import sys
from collections import defaultdict
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
COUNT = 100_200
"""The rows, and the queries."""
DIMENSIONS = 384
BATCH_TEXTS = 32


def definitions(folder: Path) -> list[str]:
    """Return distinct definitions, without their examples, in a random order."""
    lines = [line for part in ("noun", "verb", "adj", "adv") for line in (folder / f"data.{part}").read_text().splitlines()]
    texts = sorted({line.split("| ", 1)[1].split(";")[0].strip() for line in lines if "| " in line and not line.startswith(" ")})
    random.Random(0).shuffle(texts)
    return texts[:COUNT]


def main(folder: str, file: str) -> None:
    """Write a NumPy file with a unit vector for each definition."""
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model_quantized.onnx"))
    tokens = [list(tokenizer.encode(text, padding=None).ids) for text in definitions(Path(folder))]
    by_length = defaultdict(list)
    for row, ids in enumerate(tokens):
        by_length[len(ids)].append(row)
    found = np.empty((len(tokens), DIMENSIONS), np.float32)
    for rows in [same[at : at + BATCH_TEXTS] for same in by_length.values() for at in range(0, len(same), BATCH_TEXTS)]:
        ids = np.array([tokens[row] for row in rows], np.int64)
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        found[rows] = model.run(None, inputs)[0].mean(axis=1)
    np.save(file, found / np.linalg.norm(found, axis=1, keepdims=True))


if __name__ == "__main__":
    main(*sys.argv[1:])
