"""Runs Home Assistant with only its REST API, MQTT, and the integrations in DIR/configuration.yaml.

Usage: run_hass.py DIR. It writes a token for the API to DIR/token. It uses internals, so .ci/home pins the version.
"""

import json
import sys
from datetime import timedelta
from pathlib import Path

from homeassistant import bootstrap, runner
from homeassistant.components.http.config import async_get_and_load_store
from homeassistant.core import HomeAssistant

HOME = Path(sys.argv[1]).resolve()
original_setup = bootstrap.async_setup_hass


def configure() -> None:
    with (HOME / "configuration.yaml").open("a") as file:
        file.write("api:\nhttp: {server_host: 127.0.0.1, server_port: 8123}\n")

    broker = {"broker": "127.0.0.1", "port": 1883}
    entry = {"entry_id": "mqtt", "domain": "mqtt", "title": "mqtt", "source": "user", "version": 1, "data": broker}
    stored = {"version": 1, "key": "core.config_entries", "data": {"entries": [entry]}}
    (HOME / ".storage").mkdir()
    (HOME / ".storage/core.config_entries").write_text(json.dumps(stored))


async def setup(config: runner.RuntimeConfig) -> HomeAssistant:
    hass = await original_setup(config)
    if (store := await async_get_and_load_store(hass)).pending:
        await store.async_promote_pending()  # or it listens on all interfaces after five minutes

    user = await hass.auth.async_create_system_user("test", group_ids=["system-admin"])
    refresh = await hass.auth.async_create_refresh_token(user, access_token_expiration=timedelta(days=1))
    await hass.async_add_executor_job((HOME / "token").write_text, hass.auth.async_create_access_token(refresh))
    return hass


if __name__ == "__main__":
    configure()
    bootstrap.DEFAULT_INTEGRATIONS.clear()  # these include analytics and the frontend
    bootstrap.CRITICAL_INTEGRATIONS.clear()
    bootstrap.async_setup_hass = setup
    sys.exit(runner.run(runner.RuntimeConfig(config_dir=str(HOME), skip_pip=True)))
