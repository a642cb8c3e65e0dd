// Shows times in the browser's zone. The server renders them in UTC, which is what a page without scripts keeps.
"use strict";

(() => {
  /**
   * @param {Date} date
   * @returns {string} such as 2030-01-01 07:00:00
   */
  const local = (date) =>
    new Date(date.getTime() - date.getTimezoneOffset() * 60000).toISOString().slice(0, -5).replace("T", " ");

  /**
   * @param {Date} date
   * @returns {string} the zone's offset on that date, such as +01:00
   */
  const offset = (date) => {
    const minutes = date.getTimezoneOffset();
    return (minutes > 0 ? "-" : "+") + new Date(Math.abs(minutes) * 60000).toISOString().slice(11, 16);
  };

  function convert() {
    for (const element of document.querySelectorAll("time")) {
      const date = new Date(element.dateTime);
      if (Number.isNaN(date.getTime())) continue; // a year beyond 9999

      element.title = `${local(date)} ${offset(date)}\n${element.dateTime}`;
      if ("absolute" in element.dataset && element.textContent !== local(date)) element.textContent = local(date);
    }
  }

  /**
   * Adds the zone's offset to a typed time that has none. The URL then means the same in every browser.
   * @param {HTMLInputElement} field
   */
  function addOffset(field) {
    const [, day, clock = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?))?$/i.exec(field.value.trim()) ?? [];
    const date = new Date(`${day}T${clock}`);
    if (day && !Number.isNaN(date.getTime())) field.value = `${day} ${clock} ${offset(date)}`;
  }

  convert();
  document.addEventListener("htmx:after:swap", convert);
  document.addEventListener("submit", () => {
    for (const field of document.querySelectorAll("input")) {
      if ("time" in field.dataset) addOffset(field);
    }
  });

  const zone = document.getElementById("zone");
  if (zone) zone.textContent = Intl.DateTimeFormat().resolvedOptions().timeZone ?? "your browser's zone";
})();
