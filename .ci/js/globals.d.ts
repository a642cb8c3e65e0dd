// The globals that the console's scripts and its browser tests get from other scripts. The types of uplot declare uPlot.

declare const Idiomorph: typeof import("idiomorph").Idiomorph;
declare const axe: typeof import("axe-core");

/** The detail of htmx's request events, as far as the scripts use it. */
interface HtmxDetail {
  requestConfig: import("htmx.org").HtmxRequestConfig;
  xhr: XMLHttpRequest;
  shouldSwap: boolean;
}
