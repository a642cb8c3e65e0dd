// The globals that the console's scripts and its browser tests get from other scripts.

/// <reference types="uplot" />

type HtmxRequestCtx = import("htmx.org").HtmxRequestCtx;

declare const htmx: typeof import("htmx.org").default;
declare const Idiomorph: typeof import("idiomorph").Idiomorph;
declare const axe: typeof import("axe-core");
