// The ticks of a schedule, for Sim. In production the node computes them.

import { milliseconds } from "./time.js";

const DAY = 86_400_000;

/** @type {Record<string, string>} */
const ALIASES = {
  "@hourly": "0 * * * *",
  "@daily": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@weekly": "0 0 * * 0",
  "@monthly": "0 0 1 * *",
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
};
const FIELDS = [
  { low: 0, high: 59, names: [] },
  { low: 0, high: 23, names: [] },
  { low: 1, high: 31, names: [] },
  { low: 1, high: 12, names: "jan feb mar apr may jun jul aug sep oct nov dec".split(" ") },
  { low: 0, high: 7, names: "sun mon tue wed thu fri sat".split(" ") },
];

/**
 * Returns the first tick after a time, both in milliseconds. Without CRON_TZ, the zone is UTC.
 * @param {string} spec
 * @param {number} after
 */
export function nextTick(spec, after) {
  const [, zone, rest = spec] = /^(?:CRON_)?TZ=(\S+) (.*)$/.exec(spec) ?? [];
  if (rest.startsWith("@every ")) return after + Math.max(milliseconds(rest.slice("@every ".length)), 100);

  const texts = (ALIASES[rest] ?? rest).toLowerCase().split(" ");
  if (texts.length !== FIELDS.length) {
    throw new TypeError(`the schedule "${spec}" needs five fields, or an interval such as @every 30s`);
  }
  const [minutes, hours, days, months, weekdays] = texts.map((text, i) => values(spec, text, FIELDS[i]));
  const eitherDay = !texts[2].startsWith("*") && !texts[4].startsWith("*");
  const offset = offsetIn(zone);

  const first = Math.floor((after + offset(after)) / DAY) * DAY;
  for (let day = first; day < first + 9 * 366 * DAY; day += DAY) {
    // 29 February can be eight years away
    const date = new Date(day);
    const matches = [days.includes(date.getUTCDate()), weekdays.some((weekday) => weekday % 7 === date.getUTCDay())];
    if (!months.includes(date.getUTCMonth() + 1) || !(eitherDay ? matches.includes(true) : !matches.includes(false)))
      continue;

    // A time that a change of the clocks repeats or skips has the offset from before the change.
    const [before, later] = [offset(day - DAY), offset(day + 2 * DAY)];
    for (const local of hours.flatMap((hour) => minutes.map((minute) => day + (hour * 60 + minute) * 60_000))) {
      const changed = before !== later && offset(local - before) !== before && offset(local - later) === later;
      const tick = local - (changed ? later : before);
      if (tick > after) return tick;
    }
  }
  throw new TypeError(`the schedule "${spec}" never ticks`);
}

/**
 * Returns a function that gives a zone's offset from UTC at a time.
 * @param {string | undefined} timeZone
 * @returns {(time: number) => number}
 */
function offsetIn(timeZone) {
  if (timeZone === undefined) return () => 0;

  const format = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  return (time) => {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(format.format(time)) ?? [];
    return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
  };
}

/**
 * @param {string} spec
 * @param {string} text
 * @param {{ low: number, high: number, names: string[] }} field
 */
function values(spec, text, { low, high, names }) {
  names.forEach((name, i) => (text = text.replaceAll(name, String(low + i))));

  const found = text.split(",").flatMap((part) => {
    const [matched, from, to, step] = /^(?:\*|(\d+)(?:-(\d+))?)(?:\/0*([1-9]\d*))?$/.exec(part) ?? [];
    if (!matched || [from, to].some((number) => Number(number) < low || Number(number) > high)) {
      throw new TypeError(`the schedule "${spec}" has the invalid field "${part}"`);
    }

    const start = Number(from ?? low);
    const end = Number(to ?? (from && !step ? from : high));
    const size = high - low + 1;
    const span = Array.from({ length: ((end - start + size) % size) + 1 }, (_, i) => low + ((start - low + i) % size));
    return span.filter((_, i) => i % Number(step ?? 1) === 0);
  });
  return found.sort((a, b) => a - b);
}
