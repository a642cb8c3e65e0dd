/** @param {Program} program */
export function serve(program: Program): void;
import type { Program } from "./program.js";
