// Keeps large data in a folder, so that journals and calls carry only references.

import { createHash, randomUUID } from "node:crypto";
import { mkdir, open, readFile, rename, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { Failure, Stuck } from "./errors.js";
import { currentScope, misuse } from "./scope.js";

export const SCHEME = "postrider-file:";

const REFERENCE = new RegExp(`^${SCHEME}([0-9a-f]{64}\\.[a-z0-9]{1,10})$`);

/** A folder that the app and its web server share. A reference is a short text, and names a file by its content. */
export class Files {
  #folder;

  /** @param {string} folder */
  constructor(folder) {
    this.#folder = resolve(folder);
  }

  /**
   * Stores the data durably, and returns its reference. Only the extension of the name is kept.
   * @param {Uint8Array} data
   */
  async save(data, name = "") {
    refuseInWorkflow();
    const extension = /\.([a-z0-9]{1,10})$/.exec(name.toLowerCase())?.[1] ?? "bin";
    const stored = `${createHash("sha256").update(data).digest("hex")}.${extension}`;

    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    const partial = join(this.#folder, `.partial-${randomUUID()}`);
    try {
      const file = await open(partial, "wx", 0o600);
      await file
        .writeFile(data)
        .then(() => file.sync())
        .finally(() => file.close());
      await rename(partial, join(this.#folder, stored));
    } finally {
      await rm(partial, { force: true });
    }

    // The new name must survive a power cut too.
    const folder = await open(this.#folder);
    await folder.sync().finally(() => folder.close());
    return SCHEME + stored;
  }

  /**
   * Returns a file's data. For a wrong reference or a deleted file, it throws Failure with the code file_missing.
   * @param {string | { href: string }} reference
   * @returns {Promise<Uint8Array>}
   */
  async read(reference) {
    refuseInWorkflow();
    const stored = REFERENCE.exec(String(reference))?.[1];
    if (stored === undefined) throw missing("the text is not a reference from Files.save");

    try {
      return await readFile(join(this.#folder, stored));
    } catch (error) {
      throw Object(error).code === "ENOENT" ? missing(`the folder has no file ${stored}`) : error;
    }
  }
}

/** @param {string} text */
function missing(text) {
  return new Failure(text, { code: "file_missing", retry: false });
}

function refuseInWorkflow() {
  if (!currentScope()?.workflow) return;
  throw misuse(new Stuck("a workflow passes only references; read and save files in a tool or in ctx.run"));
}
