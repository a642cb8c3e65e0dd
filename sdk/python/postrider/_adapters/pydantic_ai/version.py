"""Refuses the versions of Pydantic AI that are known to fail, before an import of theirs fails without a reason."""

import re

import pydantic_ai

# Before 2.62, requests bypass the adapter. In 2.62, they lose the model's reasoning.
if [int(number) for number in re.findall(r"\d+", pydantic_ai.__version__)[:2]] < [2, 63]:
    raise ImportError(
        f"Postrider needs Pydantic AI 2.63 or later, not {pydantic_ai.__version__}; upgrade pydantic-ai-slim"
    )
