"""Tells the SQL statements that only read from those that write, lock, or change what a transaction sees."""

import re

_QUOTE_OR_COMMENT = re.compile(r"'[^']*'|\"[^\"]*\"|`[^`]*`|--[^\n]*|/\*.*?\*/", re.DOTALL)
_CONTROL = re.compile(r"\s*(begin( deferred)?|(release |rollback to )?savepoint \S+|show \w+)\s*", re.IGNORECASE)
_QUERY = re.compile(r"[\s(]*(select|with|values)\b")
_EFFECT = re.compile(r"\b(insert|update|delete|merge|into|for (key )?share|share mode|set_config)\b|lock\w*\(|;\s*\S")
# A function that is called for its own sake may do anything.
_FROM_TABLE = re.compile(r"\bfrom\s+[\w.]+(?![\w.]|\s*\()")
_CALL = re.compile(r"\w\s*\(")


def is_control(statement: object) -> bool:
    """Returns whether it touches no data. Drivers also accept bytes, and objects of their own."""
    return isinstance(statement, str) and _CONTROL.fullmatch(statement) is not None


def only_reads(statement: object) -> bool:
    """It cannot see what the functions in a query of a table do."""
    if not isinstance(statement, str):
        return False
    if is_control(statement):
        return True
    words = _QUOTE_OR_COMMENT.sub(_placeholder, statement).lower()
    if not _QUERY.match(words) or _EFFECT.search(words):
        return False
    return bool(_FROM_TABLE.search(words)) or not _CALL.search(words)


def _placeholder(match: re.Match[str]) -> str:
    return " " if match[0][0] in "-/" else "x"
