// An app with as many devices as its argument says.

import { App } from "../../../sdk/javascript/index.js";

const app = new App();
const names = Array.from({ length: Number(process.argv[2]) }, (_, i) => String(i));
app.devices("lamp", names, { command: "lamps/{}/set", report: "lamps/{}/state", rest: "OFF" });

app.main(import.meta);
