// Protects the runs of an SDK before 0.7.0, whose validators could convert the values that the app sent to itself.

import { OWN, attach, detach } from "../../values/notes.js";
import { hasTransform } from "../../values/schemas.js";
import { Changed } from "../../values/validators.js";

/** @import { Tool, Tools } from "../../agents/tool.js" */
/** @import { Fields } from "../../base/json.js" */
/** @import { Journal } from "../journal.js" */

/** @param {Tool} tool */
function converts({ parameters, result }) {
  return hasTransform(result) || parameters.some(({ validator }) => hasTransform(validator));
}

/**
 * Makes a tool refuse a stored undo of 600 that it would convert to 60000, unless a call of the run has had the same
 * conversion.
 * @param {Tools} tools
 * @param {Fields[]} undos Their calls.
 * @param {Set<Fields>} calls
 */
export function guardUndos(tools, undos, calls) {
  const conversionsOf = (/** @type {Fields} */ { tool, args }) => tools.byName.get(tool)?.conversions(args) ?? [];

  let performed;
  for (const undo of undos) {
    const conversions = new Set(conversionsOf(undo));
    if (conversions.size === 0) continue;

    performed ??= new Set(calls.values().flatMap(conversionsOf));
    const { data, notes } = detach(undo.args);
    const isGuarded = notes.some((note) => note.own);
    if (!isGuarded && !conversions.isSubsetOf(performed)) undo.args = attach(data, [...notes, OWN]);
  }
}

/**
 * Notes in a new run's start that it needs no warning.
 * @param {Tools} tools
 * @param {Journal} journal
 */
export function noteNewRun(tools, journal) {
  if ((tools.haveTransforms ??= tools.byName.values().some(converts))) journal.notes("values").strict = true;
}

/**
 * Returns a warning for each tool at which such a run may pause: its validators have a transform, or would change the
 * arguments of an earlier call.
 * @param {Tools} tools
 * @param {Journal} journal
 * @param {Set<Fields>} calls
 */
export function warningsOf(tools, journal, calls) {
  if (journal.allNotes("values", 0).length > 0) return [];

  const changed = new Set(tools.byName.values().filter(converts));
  for (const call of calls) {
    const tool = tools.byName.get(call.tool);
    try {
      tool?.decode(call.args, true);
    } catch (error) {
      if (tool && error instanceof Changed) changed.add(tool);
    }
  }
  return [...changed].map(({ name }) => {
    const remedy = "convert the value in the workflow, and use a validator without the conversion in the tool";
    return `a run from before 0.7.0 pauses at a call of ${name} whose value a validator would change; ${remedy}`;
  });
}
