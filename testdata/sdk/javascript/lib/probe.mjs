// Observes and disturbs the SDK's cache, through its private methods.

import { appendFileSync } from "node:fs";
import { Cache } from "../../../../sdk/javascript/lib/workflow/cache/cache.js";
import { Step } from "../../../../sdk/javascript/lib/workflow/step.js";

/**
 * Adds a byte to the file "resumed" for each step that continues a kept workflow.
 * With PROBE=record, it appends each request to "requests-VERSION". With PROBE=evict, it empties the cache at random.
 * With PROBE_CONCURRENT=1, every workflow is concurrent.
 * @param {number} version
 */
export function probeCache(version) {
  const { parse, take } = Cache.prototype;
  const { resume } = Step.prototype;
  let random = 1; // Math.random has no seed

  /** @param {Buffer} line */
  Cache.prototype.parse = function (line) {
    random = (random * 48271) % 2147483647;
    if (process.env.PROBE === "record") appendFileSync(`requests-${version}`, `${line}\n`);
    if (process.env.PROBE === "evict" && random % 20 === 0) this.clear();
    return parse.call(this, line);
  };

  /** @param {[any, any]} args */
  Cache.prototype.take = function (...args) {
    args[1].concurrent ||= "PROBE_CONCURRENT" in process.env;
    return take.apply(this, args);
  };

  /** @param {[any]} args */
  Step.prototype.resume = function (...args) {
    const resumed = resume.apply(this, args);
    if (resumed) appendFileSync("resumed", ".");
    return resumed;
  };
}
