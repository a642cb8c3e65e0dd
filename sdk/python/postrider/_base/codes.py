"""The codes by which the node tells failures apart, and the words that stand for them on nodes before 0.5.0."""

from .json import Object

UNUSABLE_RESULT = "unusable_result"
REFUSED_REPLY = "refused_reply"


def was_refused(request: Object) -> bool:
    """Reports whether the node has refused the reply of the previous attempt."""
    if "last_error_code" in request:
        return bool(request["last_error_code"] == REFUSED_REPLY)
    return any(words in request.get("last_error", "") for words in ("invalid effects", "invalid reply"))


def is_not_started(problem: Object) -> bool:
    """Reports whether an HTTP problem says that the run has yet to take its first step."""
    return problem.get("code") == "not_started" or "has not completed a step" in str(problem.get("detail"))


def says_unusable_result(error: str) -> bool:
    """Recognizes UNUSABLE_RESULT in a journal entry that was written without the code."""
    return error.startswith(("the tool ran, but ", "the call was performed, but "))
