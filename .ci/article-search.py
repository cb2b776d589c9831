"""Checks the figures of article search on real questions.

Usage: article-search.py ANTIPHON DATA_DIRECTORY [EMBEDDINGS_URL]

With the URL of all-MiniLM-L6-v2, it checks semantic search on the English sets instead.
"""

import csv
import json
import subprocess
import sys
import tempfile
from pathlib import Path

ANTIPHON, DATA = sys.argv[1], Path(sys.argv[2])
EMBEDDINGS_URL = sys.argv[3] if len(sys.argv) > 3 else None
NEAR_MISSES_MAX = 0.08
# How far `helped` may be below `top3`.
WITHHELD_MAX = 0.04


def check(name, arguments, least, most=None):
    """Prints the figures of one evaluation, and returns the limits that they miss."""
    command = [ANTIPHON, "knowledge", "evaluate", *map(str, arguments), "--output", "json"]
    original = json.loads(subprocess.check_output(command))
    variants = {f"{name}, {key}": original.pop(key) for key in ("with_greetings", "with_typos")}
    missed = [f"{name}: {key} is below {limit}" for key, limit in least.items() if original[key] < limit]
    missed += [f"{name}: {key} is above {limit}" for key, limit in (most or {}).items() if original[key] > limit]
    for variant, figures in {name: original, **variants}.items():
        print(variant, {key: round(value, 3) for key, value in figures.items()}, flush=True)
        if figures["near_miss_answered"] > NEAR_MISSES_MAX:
            missed.append(f"{variant}: too many near misses are answered")
        if figures["top3"] - figures["helped"] > WITHHELD_MAX:
            missed.append(f"{variant}: helped is too far below top3")
    return missed


def split_banking77(folder):
    """Holds out every fifth question, asks a quarter of those, and returns the arguments that name both files."""
    with open(DATA / "banking77.csv", newline="", encoding="utf-8") as file:
        header, *rows = csv.reader(file)
    arguments = []
    for name, is_held_out in [("train", False), ("test", True)]:
        path = Path(folder) / f"{name}.csv"
        with open(path, "w", newline="", encoding="utf-8") as file:
            kept = [row for at, row in enumerate(rows) if (at % 5 == 4) == is_held_out]
            csv.writer(file).writerows([header, *(kept[::4] if is_held_out else kept)])
        arguments += [f"--{name}", path]
    return arguments


def check_keywords(english, banking77):
    missed = check(
        "English FAQ",
        english,
        {"helped": 0.87, "answered": 0.30, "answered_correct": 0.95},
        {"out_of_scope_answered": 0.01, "out_of_scope_offered": 0.25},
    )
    chinese = ["--faq", DATA / "faq-shop-zh.json"]
    missed += check("Chinese FAQ", chinese, {"helped": 0.83, "answered": 0.25, "answered_correct": 0.90})
    missed += check("Banking77", banking77, {"top1": 0.88, "top3": 0.95, "answered": 0.50, "answered_correct": 0.98})
    least = {"top1": 0.73, "top3": 0.87, "answered": 0.22, "answered_correct": 0.95}
    return missed + check("Banking77 with 10 phrases", [*banking77, "--phrases", 10], least)


def check_embeddings(english, banking77):
    """Each lower limit is beyond the reach of keywords."""
    model = ["--embeddings-url", EMBEDDINGS_URL, "--embeddings-model", "all-MiniLM-L6-v2"]
    missed = check(
        "English FAQ",
        [*english, *model],
        {"helped": 0.95, "answered": 0.50, "answered_correct": 0.95},
        {"out_of_scope_answered": 0.01, "out_of_scope_offered": 0.25},
    )
    least = {"helped": 0.91, "answered": 0.33, "answered_correct": 0.95}
    return missed + check("Banking77 with 10 phrases", [*banking77, "--phrases", 10, *model], least)


with tempfile.TemporaryDirectory() as scratch:
    stack_faq = ["--faq", DATA / "faq-stack-en.json", "--out-of-scope", DATA / "out-of-scope-en.txt"]
    check_all = check_embeddings if EMBEDDINGS_URL else check_keywords
    sys.exit("\n".join(check_all(stack_faq, split_banking77(scratch))) or None)
