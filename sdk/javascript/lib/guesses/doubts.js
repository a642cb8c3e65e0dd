// Warns where the guess whether a value is already converted may be wrong.

import { unstable } from "../agents/statevalues.js";
import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";
import { compare, get, kindOf, touching } from "../values/places.js";
import { isText, revealsNothing } from "./originals.js";

/** @import { Note } from "../values/notes.js" */
/** @import { Reading } from "../values/values.js" */

export const STRICT_HINT = "with new App({ strict: true }), validators convert only data from outside the app";

/**
 * Warns of each difference from what the code has sent.
 * @param {Reading} reading
 * @param {string} owner The tool or the agent that declares the validator.
 */
export function warnOfDoubts(reading, owner, sent = reading.data) {
  const { validator, value, data, used, path, verbatim } = reading.audit(owner);
  if (validator === undefined || verbatim) return;
  const name = (/** @type {Note["at"]} */ at) => `${path}${json.pathText(at)} of ${owner}`;

  for (const { at } of used.filter((note) => note.guess && isAmbiguous(note, data))) {
    warn(
      `${name(at)} equals a value that a validator has converted, so it is not converted again; a raw value could ` +
        `too, so remove the transform from this validator, and send only converted values; ${STRICT_HINT}`,
    );
  }

  for (const { at } of used.filter((note) => isText(get(data, note.at)) && !revealsNothing(note, data))) {
    warn(
      `${name(at)} is stored with its original input; if that is secret, remove the transform from this validator; ` +
        STRICT_HINT,
    );
  }

  const { changes, drops } = compare(sent, value);
  for (const { at, fields } of drops) {
    warn(`the validator drops ${name([...at, fields[0]])}; declare the field there, or do not send it`);
  }

  for (const { at } of doubtfulChanges(validator, reading, changes)) {
    warn(
      `the validator changes ${name(at)}, which the code has made; if that is already converted, ` +
        `use a validator without the transform here; ${STRICT_HINT}`,
    );
  }
}

/**
 * Returns the changes that may be a second conversion. Normalizing a text twice does no harm.
 * @param {import("../values/validators.js").Validator} validator
 * @param {Reading} reading
 * @param {import("../values/places.js").Change[]} changes
 */
function doubtfulChanges(validator, { notes, data, input }, changes) {
  const converted = touching(notes.filter((note) => note.from && isAmbiguous(note, data)).map(({ at }) => at));
  const doubtful = changes.filter(({ at, from, to }) => {
    const gotDefault = from === null && to !== undefined && at.length > 0;
    return kindOf(from) === kindOf(to) || converted(at) || gotDefault;
  });

  const texts = doubtful.filter(({ from }) => typeof from === "string");
  return [...doubtful.filter(({ from }) => typeof from !== "string"), ...unstable(validator, input, texts)];
}

/**
 * Reports whether a converted value could also be a raw one.
 * @param {Note} note
 * @param {unknown} data
 */
function isAmbiguous({ at, from }, data) {
  return [kindOf(get(data, at)), "undefined"].includes(kindOf(from?.value));
}
