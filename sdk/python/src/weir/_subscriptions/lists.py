"""The form in which Weir saves a filter with IN. It mirrors lib/core/filter/expand-lists.ts."""

import re

STRING = r"""(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')"""
FIELD = rf"""[a-z_]+(?:\.(?:{STRING}|[^\s()"'.\[]+)|\[[^\]]*\])*"""
SUBJECT = rf"(?:number|timestamp)\(\s*{FIELD}\s*\)|{FIELD}"
# It also matches each string, so that no list is found inside one.
LIST = re.compile(rf"""(?<![\w.])({SUBJECT})\s+(NOT\s+)?IN\s*\(((?:{STRING}|[^"')])*)\)|{STRING}""", re.DOTALL)
VALUE = re.compile(rf"{STRING}|[^\s,]+", re.DOTALL)


def expand_lists(text: str) -> str:
    """Rewrites each `FIELD IN (a, b)` of a valid filter as `(FIELD = a OR FIELD = b)`, and keeps the rest."""
    return LIST.sub(expand, text)


def expand(match: re.Match[str]) -> str:
    subject, negation, values = match.groups()
    if subject is None:
        return match[0]
    start = "tags:" if subject == "tags" else f"{subject} = "
    alternatives = " OR ".join(start + value for value in VALUE.findall(values))
    return f"NOT ({alternatives})" if negation else f"({alternatives})"
