// Refuses an unsupported version of the package "ai", with which even approvals could be lost. package.json accepts any
// version, because npm would also enforce a range in projects that do not use the adapter.

import { createRequire } from "node:module";

/** @returns {string | undefined} */
function installedVersion() {
  try {
    return createRequire(import.meta.url)("ai/package.json").version;
  } catch {
    return undefined; // a bundle contains the package's code, but not its manifest
  }
}

const version = installedVersion();
if (version !== undefined && !version.startsWith("7.")) {
  throw new Error(`postrider/ai needs version 7 of the package "ai", but ${version} is installed; run npm install ai@7`);
}
