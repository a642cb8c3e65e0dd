// The ticks of a schedule, for Sim. In production the node computes them.

import { milliseconds } from "../base/time.js";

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

/** @param {string} spec */
export function isLocal(spec) {
  return split(spec).zone === "Local";
}

/**
 * Formats the time in a tick's data.
 * @param {string} spec
 * @param {number} tick
 */
export function tickTime(spec, tick) {
  const offset = offsetIn(split(spec).zone)(tick);
  const suffix = (offset < 0 ? "-" : "+") + new Date(Math.abs(offset)).toISOString().slice(11, 16);
  return new Date(tick + offset).toISOString().replace(/\.?0{0,3}Z$/, offset === 0 ? "Z" : suffix);
}

/**
 * Returns the first tick after a time, both in milliseconds.
 * @param {string} spec
 * @param {number} after
 */
export function nextTick(spec, after) {
  const { zone, rest } = split(spec);
  if (rest.startsWith("@every ")) {
    const interval = milliseconds(rest.slice("@every ".length));
    if (interval >= 100 && interval <= 3650 * DAY) return after + interval;
    throw new TypeError(`the schedule "${spec}" needs an interval between 100ms and 3650d`);
  }

  const texts = (ALIASES[rest] ?? rest).replaceAll("?", "*").split(" ");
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
    const matches = [days.includes(date.getUTCDate()), weekdays.includes(date.getUTCDay())];
    if (!months.includes(date.getUTCMonth() + 1) || !(eitherDay ? matches.includes(true) : !matches.includes(false)))
      continue;

    const tick = firstTickOf(day, after, hours, minutes, offset);
    if (tick < Infinity) return tick;
  }
  throw new TypeError(`the schedule "${spec}" never ticks`);
}

/** @param {string} spec */
function split(spec) {
  const [, zone = "Local", expression = spec] = /^(?:CRON_)?TZ=["']?(\S+?)["']? (.*)$/.exec(spec) ?? [];
  const rest = expression.toLowerCase();
  return { zone: rest.startsWith("@every ") ? "UTC" : zone, rest };
}

/**
 * Returns the first tick of a day after a time, or Infinity.
 * @param {number} day That date's midnight in UTC.
 * @param {number} after
 * @param {number[]} hours
 * @param {number[]} minutes
 * @param {(time: number) => number} offset
 */
function firstTickOf(day, after, hours, minutes, offset) {
  const [before, later] = [offset(day - DAY), offset(day + 2 * DAY)];
  const offsetsAt = (/** @type {number} */ local) => [before, later].filter((shift) => offset(local - shift) === shift);
  const times = hours.flatMap((hour) => minutes.map((minute) => day + (hour * 60 + minute) * 60_000));

  let first = Infinity;
  for (const [i, local] of times.entries()) {
    if (local - Math.min(before, later) <= after) continue;
    if (local - Math.max(before, later) >= first) break;

    // Of the times that a clock change skips, only the first ticks. A repeated one ticks twice if all hours match.
    const shifts = offsetsAt(local);
    if (shifts.length === 0 && (i === 0 || offsetsAt(times[i - 1]).length > 0)) shifts.push(before);
    const ticks = shifts.slice(0, hours.length === 24 ? 2 : 1).map((shift) => local - shift);
    first = Math.min(first, ...ticks.filter((tick) => tick > after));
  }
  return first;
}

/**
 * Returns a function that gives a zone's offset from UTC at a time.
 * @param {string} timeZone
 * @returns {(time: number) => number}
 */
function offsetIn(timeZone) {
  if (timeZone === "UTC") return () => 0;
  if (timeZone === "Local") return (time) => -new Date(time).getTimezoneOffset() * 60_000;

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
    const size = names.length || high - low + 1; // a week has 7 days, although Sunday is both 0 and 7
    if (Number(step) > size) {
      throw new TypeError(`the schedule "${spec}" has too long a step in "${part}"; use @every`);
    }

    const length = end - start + 1 + (start > end ? size : 0);
    const span = Array.from({ length }, (_, i) => low + ((start - low + i) % size));
    return span.filter((_, i) => i % Number(step ?? 1) === 0);
  });
  return found.sort((a, b) => a - b);
}
