// The app for the tests of the SDK's cache. Its tool logs to the file "log".

import { randomUUID } from "node:crypto";
import { appendFileSync, readFileSync } from "node:fs";
import { App } from "../../../sdk/javascript/index.js";
import { probeCache } from "./lib/probe.mjs";

/**
 * @typedef {object} Plan
 * @property {number} before The calls before the one with a random argument.
 * @property {number} after
 * @property {boolean} own_line That call is not in the loop of the others.
 */

const app = new App();
const version = Number(readFileSync(app.watch("version"), "utf8"));

const note = app.tool("note", (/** @type {string} */ text) => {
  appendFileSync("log", `${text}\n`);
  return text;
});

app.workflow("erratic", async (ctx, /** @type {Plan} */ plan) => {
  for (let i = 0; i <= plan.before + plan.after; i++) {
    if (i === plan.before && plan.own_line) await ctx.call(note, randomUUID());
    else await ctx.call(note, i === plan.before ? randomUUID() : String(i));
  }
  await ctx.receive("go");
});

// Logs all letters so far after each one. Version 2 changes only the undo, and version 3 strands the run.
app.workflow("spell", async (ctx) => {
  let word = version === 3 ? "-" : "";
  ctx.undo(note, `undone by version ${version}`);
  for (;;) word = await ctx.call(note, word + (await ctx.receive("letter")));
});

app.workflow("wide", async (ctx, /** @type {number} */ calls) => {
  return await ctx.gather(...Array.from({ length: calls }, (_, i) => ctx.call(note, String(i))));
});

const headers = new Headers();
const readPage = async (/** @type {string} */ url) => await (await fetch(url, { headers })).text();

// Keeps its customer in the headers of the module's requests.
app.workflow("export", async (ctx, /** @type {string} */ url) => {
  headers.set("Customer", ctx.runName);
  const pages = [];
  for (let page = 0; page < 30; page++) pages.push(await ctx.run(readPage, `${url}/${page}`));
  return pages;
});

/** @type {(ctx: import("../../../sdk/javascript/index.js").Workflow, calls: number) => Promise<number>} */
async function count(ctx, calls) {
  for (let i = 0; i < calls; i++) await ctx.call(note, String(i));
  return calls;
}

app.workflow("undeclared", count);
app.workflow("concurrent", { concurrent: true }, count);

probeCache(version);
app.main(import.meta);
