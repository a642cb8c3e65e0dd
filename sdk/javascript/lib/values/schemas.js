// Finds the unions and the transforms within a schema of zod 4 or valibot. Standard Schema does not describe them.

import { compare } from "./places.js";
import { isValidator, probe } from "./validators.js";

/** @import { Keys } from "./places.js" */
/** @import { Validator } from "./validators.js" */

/**
 * Returns the schemas that may apply to a place. It does not look into a transform, which may move the fields.
 * @param {Validator} validator
 * @param {Keys} keys
 */
function schemasAt(validator, keys) {
  let schemas = unwrap([validator]);
  for (const key of keys) {
    schemas = unwrap(schemas.filter((schema) => !isTransform(schema)).map((schema) => memberOf(schema, key)));
  }
  return schemas;
}

/**
 * @param {unknown} schema
 * @param {string | number} key
 */
function memberOf(schema, key) {
  const def = definition(schema);
  return (def.shape ?? def.entries ?? def.items)?.[key] ?? def.element ?? def.item ?? def.valueType ?? def.value;
}

/**
 * Reports whether a schema's input has a field. It returns undefined if the schema does not show that.
 * @param {unknown} validator
 * @param {Keys} keys
 * @returns {boolean | undefined}
 */
export function declaresField(validator, keys) {
  if (keys.length === 0) return true;

  const verdicts = unwrap([validator]).map((schema) => {
    const [def, member] = [definition(schema), memberOf(schema, keys[0])];
    if (def.in) return declaresField(def.in, keys);
    if (member) return declaresField(member, keys.slice(1));
    return def.type === "object" && !def.catchall && keys.length === 1 ? false : undefined;
  });
  return verdicts.includes(true) || verdicts.find((verdict) => verdict === false);
}

/**
 * Reports whether a schema shows a transform at any place.
 * @param {unknown} validator
 */
export function hasTransform(validator) {
  const schemas = new Set(unwrap([validator]));
  for (const schema of schemas) {
    if (isTransform(schema)) return true;

    const { shape, entries, items } = definition(schema);
    const members = [...Object.keys(shape ?? entries ?? items ?? {}), ""].map((key) => memberOf(schema, key));
    for (const member of unwrap(members)) schemas.add(member);
  }
  return false;
}

/**
 * @param {unknown[]} outer
 * @returns {any[]}
 */
function unwrap(outer) {
  const schemas = new Set(outer.filter(isValidator));
  for (const schema of schemas) {
    if (isTransform(schema)) continue;

    const { innerType, wrapped, options } = definition(schema);
    const lazy = Object(schema)._zod?.innerType;
    for (const inner of [innerType, wrapped, options, lazy].flat()) if (isValidator(inner)) schemas.add(inner);
  }
  return [...schemas];
}

/** @param {any} schema */
function definition(schema) {
  return schema._zod?.def ?? (schema["~standard"].vendor === "valibot" ? schema : {});
}

/** @param {unknown} schema */
function isTransform(schema) {
  const { type, pipe } = definition(schema);
  return type === "pipe" || Boolean(pipe?.some(isTransformation));
}

/** @param {{ kind: string }} action */
function isTransformation({ kind }) {
  return kind === "transformation";
}

/**
 * A union takes its first member that fits. This adds to the output the fields that another member keeps.
 * @param {Validator} validator
 * @param {unknown} input
 * @param {unknown} output
 */
export function completeUnions(validator, input, output) {
  for (const { at, fields, from, to } of compare(input, output).drops) {
    const unions = schemasAt(validator, at).filter((s) => definition(s).type === "union" && !isTransform(s));

    for (const { options } of unions.map(definition).filter((def) => !def.discriminator)) {
      const fitting = /** @type {Validator[]} */ (options).filter((option) => !probe(option, from).issues);
      if (fitting.length < 2 || unwrap([fitting[0]]).some(isTransform)) continue;

      const kept = (/** @type {object} */ value) => fields.filter((field) => Object.hasOwn(value, field)).length;
      const [best] = fitting.map((option) => Object(probe(option, from).value)).sort((a, b) => kept(b) - kept(a));
      for (const key of Object.keys(best)) if (!Object.hasOwn(to, key)) Reflect.set(to, key, best[key]);
    }
  }
}

/**
 * Returns the outermost transform on the way to a place, with the validator of its output if it has one. That of a
 * codec returns the input from which the codec would make the value.
 * @param {Validator} validator
 * @param {Keys} keys
 * @returns {{ at: Keys, schema: Validator, output?: Validator, reversible: boolean } | undefined}
 */
export function transformAt(validator, keys) {
  for (let depth = 0; depth <= keys.length; depth++) {
    const at = keys.slice(0, depth);
    const schema = schemasAt(validator, at).find(isTransform);
    if (schema) return { at, schema, output: outputOf(schema), reversible: isCodec(schema) };
  }
  return undefined;
}

/** @param {any} schema */
function isCodec(schema) {
  return Boolean(definition(schema).reverseTransform && schema.safeEncode);
}

/**
 * @param {any} schema
 * @returns {Validator | undefined}
 */
function outputOf(schema) {
  const validator = (/** @type {(value: unknown) => unknown} */ validate) => ({ "~standard": { validate } });
  if (isCodec(schema)) {
    return validator((value) => {
      const { data, error } = schema.safeEncode(value);
      return { value: data, issues: error?.issues };
    });
  }

  const { out, pipe, checks = [] } = definition(schema);
  if (out && definition(out).type !== "transform") return isTransform(out) ? outputOf(out) : out.check(...checks);
  if (out) return checks.length > 0 ? out.clone({ type: "transform", transform: identity, checks }) : undefined;

  /** @type {any[]} */
  const actions = pipe.slice(pipe.findLastIndex(isTransformation) + 1).filter((/** @type {any} */ a) => a["~run"]);
  if (actions.length === 0) return undefined;
  return validator((value) => actions.reduce((result, action) => action["~run"](result, {}), { typed: true, value }));
}

/** @param {unknown} value */
function identity(value) {
  return value;
}
