// A module of traps.mjs that a test edits.

export const DISCOUNT = 5;
