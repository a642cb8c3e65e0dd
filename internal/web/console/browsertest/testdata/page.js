// Runs in every page before the page's own scripts. It finds elements by what a user sees, and counts refreshes.
"use strict";

const probe = (() => {
  let refreshes = 0;
  let held = false;
  let firstStatus = "";
  /** @type {Element | null} */
  let aimedAt = null;

  addEventListener("securitypolicyviolation", (event) => console.error(`CSP violation: ${event.violatedDirective} ${event.blockedURI}`));
  addEventListener("htmx:finally:request", (event) => {
    if (event.detail.ctx.sourceElement.id === "poller") refreshes++;
  });
  // A refresh must not move a control between the test's measuring its position and clicking it.
  addEventListener("htmx:before:swap", (event) => {
    if ((held || aimedAt) && event.detail.ctx.sourceElement.id === "poller") event.preventDefault();
  });
  addEventListener("click", (event) => {
    if (aimedAt && !event.composedPath().includes(aimedAt)) console.error(`the click missed ${aimedAt.outerHTML}`);
    aimedAt = null;
  }, true);

  /** @param {Element | null | undefined} element */
  const textOf = (element) => (element instanceof HTMLElement ? element.innerText.replace(/\s+/g, " ").trim() : "");

  /** @param {string} selector */
  const visible = (selector) => [...document.querySelectorAll(selector)].filter((element) => element.checkVisibility());

  // A confirmation disappears after a few seconds, which may be before a slow test looks for it.
  addEventListener("DOMContentLoaded", () => (firstStatus = visible("[role=status]").map(textOf).join(" ")));

  /**
   * @param {Element} control
   * @returns {string} the text of a link or button, or the label of a field
   */
  function nameOf(control) {
    const label = /** @type {HTMLInputElement} */ (control).labels?.[0];
    return label ? textOf(label.querySelector("span") ?? label) : textOf(control);
  }

  /**
   * @param {Element} control
   * @param {string} text
   * @returns {number} how many levels above the control the text is
   */
  function distance(control, text) {
    if (textOf(control).includes(text)) return 0;
    return control.parentElement ? 1 + distance(control.parentElement, text) : Infinity;
  }

  /**
   * @param {string} name
   * @param {string} near a text that selects the closest of several controls with this name, or ""
   * @returns {Element | string} the control, or why there is not exactly one
   */
  function find(name, near) {
    const named = visible("a, button, summary, input, textarea, select").filter((control) => nameOf(control) === name);
    const least = Math.min(...named.map((control) => distance(control, near)));
    const closest = named.filter((control) => least < Infinity && distance(control, near) === least);
    return closest.length === 1 ? closest[0] : `${closest.length} controls match`;
  }

  return {
    refreshes: () => refreshes,
    firstStatus: () => firstStatus,

    /** @param {boolean} hold whether to discard refreshes */
    hold: (hold) => (held = hold),

    /**
     * @param {string} region "" for the page, "role=NAME" for the elements with a role, or the start of a section's heading
     * @returns {string} the visible text
     */
    text(region) {
      if (region === "") return textOf(document.body);
      const parts = region.startsWith("role=")
        ? visible(`[${region}]`)
        : visible("h2").filter((heading) => textOf(heading).startsWith(region)).map((heading) => heading.closest("section, li"));
      return parts.map(textOf).join(" ").trim();
    },

    /**
     * Scrolls to a control, and discards refreshes until the next click.
     * @param {string} name
     * @param {string} near
     */
    aim(name, near) {
      const control = find(name, near);
      if (typeof control === "string") return { problem: control };
      control.scrollIntoView({ block: "center", behavior: "instant" });
      const box = control.getClientRects()[0];
      const x = box.x + box.width / 2, y = box.y + box.height / 2;
      if (!control.contains(document.elementFromPoint(x, y))) return { problem: "another element covers the control" };
      aimedAt = control;
      return { x, y };
    },

    /** @param {string} name */
    value: (name) => /** @type {HTMLInputElement} */ (find(name, "")).value,

    focused: () => (document.activeElement && document.activeElement !== document.body ? nameOf(document.activeElement) : ""),

    /** Opens everything that is collapsed, except confirmations, which would stop refreshes. */
    expand() {
      for (const details of document.querySelectorAll("details")) details.open ||= !details.querySelector(":scope > form");
    },

    /** @returns {number} the number of charts that have a colored line, as opposed to only a gray grid */
    drawnCharts: () =>
      [...document.querySelectorAll("canvas")].filter((canvas) => {
        const pixels = canvas.width > 0 ? canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data : null;
        return pixels?.some((alpha, i) => i % 4 === 3 && alpha > 128 && Math.max(...pixels.subarray(i - 3, i)) - Math.min(...pixels.subarray(i - 3, i)) > 80);
      }).length,
  };
})();

Object.assign(window, { probe });
