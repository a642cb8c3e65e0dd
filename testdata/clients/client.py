"""Usage: client.py LIBRARY URL

Posts to the URL as a tool would, and ends with the uncaught exception. Stdout gets a JSON object of the other ways in which
a tool prints it. The URL's path asks for a timeout, an abort or a retry.
"""

import json
import os
import ssl
import sys
from typing import Any
from urllib.parse import urlsplit

ORDER = {"amount": 5}
SHORT_TIMEOUT = 4


class StatusError(Exception):
    """The tool's own exception, for the clients that do not check the status."""


def seconds(url: str) -> float:
    return SHORT_TIMEOUT if "timeout" in url or "abort" in url else 60


def tls() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=os.environ["SSL_CERT_FILE"])


def with_urllib(url: str) -> Any:
    from urllib.request import urlopen

    with urlopen(url, json.dumps(ORDER).encode(), timeout=seconds(url)) as response:
        return json.load(response)


def with_http_client(url: str) -> Any:
    from http.client import HTTPConnection, HTTPSConnection

    parts = urlsplit(url)
    connection = (HTTPSConnection if parts.scheme == "https" else HTTPConnection)(parts.netloc, timeout=seconds(url))
    connection.request("POST", parts.path, json.dumps(ORDER))
    response = connection.getresponse()
    if response.status >= 400:
        raise StatusError(f"HTTP {response.status}")
    return json.load(response)


def with_urllib3(url: str) -> Any:
    import urllib3

    retries = urllib3.Retry(1, allowed_methods=None) if "retry" in url else None
    response = urllib3.PoolManager().request("POST", url, body=json.dumps(ORDER), timeout=seconds(url), retries=retries)
    if response.status >= 400:
        raise StatusError(f"status {response.status}")
    return json.loads(response.data)


def with_requests(url: str) -> Any:
    import requests  # type: ignore
    import urllib3

    session = requests.Session()
    if "retry" in url:
        session.mount("http://", requests.adapters.HTTPAdapter(max_retries=urllib3.Retry(1, allowed_methods=None)))
    response = session.post(url, json=ORDER, timeout=seconds(url), verify=os.environ["SSL_CERT_FILE"])
    response.raise_for_status()
    return response.json()


def with_httpx(url: str) -> Any:
    import httpx

    response = httpx.Client(http2=True, verify=tls(), follow_redirects=True).post(url, json=ORDER, timeout=seconds(url))
    response.raise_for_status()
    return response.json()


async def with_httpx_async(url: str) -> Any:
    import asyncio
    import httpx

    async with httpx.AsyncClient(http2=True, verify=tls(), follow_redirects=True) as client:
        if "abort" in url:
            response = await asyncio.wait_for(client.post(url, json=ORDER, timeout=None), seconds(url))
        else:
            response = await client.post(url, json=ORDER, timeout=seconds(url))
        response.raise_for_status()
        return response.json()


async def with_aiohttp(url: str) -> Any:
    import aiohttp

    timeout = aiohttp.ClientTimeout(total=seconds(url)) if "abort" in url else aiohttp.ClientTimeout(10, sock_read=seconds(url))
    async with aiohttp.ClientSession(timeout=timeout, raise_for_status=True) as session:
        async with session.post(url, json=ORDER) as response:
            return dict(await response.json())


def post(library: str, url: str) -> Any:
    result = globals()[f"with_{library}"](url)
    if hasattr(result, "__await__"):
        import asyncio

        return asyncio.run(result)
    return result


if __name__ == "__main__":
    try:
        post(*sys.argv[1:])
    except Exception as error:
        print(json.dumps({"message": str(error), "named": repr(error)}))
        raise
