// An app whose tool uses the clients.

import { App } from "../../sdk/javascript/index.js";
import { clients } from "./client.mjs";

const app = new App();
app.tool("post", (/** @type {string} */ library, /** @type {string} */ url) =>
  clients[library](url).then(() => "answered"),
);
app.main(import.meta);
