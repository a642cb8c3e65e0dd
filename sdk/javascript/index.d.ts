// The declarations in ./types are generated from the JSDoc of the source.
export * from "./types/index.js";
