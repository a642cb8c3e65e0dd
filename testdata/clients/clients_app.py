"""An app whose tool uses the clients."""

import client
from postrider import App
from postrider._base import errors as _errors

app = App()


@app.tool
def post(library: str, url: str) -> str:
    try:
        client.post(library, url)
        return "answered"
    except Exception as error:
        if _errors.may_be_lost_answer(error) or isinstance(error, client.StatusError):
            raise
        return f"a failure_error_function would handle {error!r}"


app.main()
