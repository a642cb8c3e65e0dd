// Draws each figure that has the attribute data-plot with uPlot, and redraws it after a refresh.
"use strict";

(() => {
  /** @typedef {{labels: string[], data: import("uplot").AlignedData}} Plot */

  /** @type {Map<Element, import("uplot")>} */
  const charts = new Map();
  const height = 160;

  /**
   * @param {string} name
   * @returns {string} the current value of a color of console.css
   */
  const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);

  /**
   * @param {number} seconds since 1970
   * @returns {string} the time of day in UTC
   */
  const clock = (seconds) => new Date(seconds * 1000).toISOString().slice(11, 19);

  const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 2 });

  /**
   * @param {HTMLElement} target
   * @param {Plot} plot
   * @returns {import("uplot")}
   */
  function create(target, plot) {
    /** @type {import("uplot").Axis} */
    const axis = { stroke: () => color("--muted"), ticks: { show: false }, font: "11px system-ui, sans-serif" };
    return new uPlot(
      {
        width: target.clientWidth,
        height,
        cursor: { y: false, drag: { x: false, y: false } },
        scales: {
          x: { range: (_, min, max) => [Math.min(min, max - 60), max] },
          y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] },
        },
        axes: [
          { ...axis, size: 28, space: 90, grid: { show: false }, values: (_, ticks) => ticks.map(clock) },
          { ...axis, size: 44, grid: { stroke: () => color("--line"), width: 1 }, values: (_, ticks) => ticks.map((n) => compact.format(n)) },
        ],
        series: [
          { label: "Time", value: (chart, seconds) => clock(seconds ?? chart.data[0].at(-1) ?? 0) },
          ...plot.labels.map((label, i) => ({
            label,
            width: 2,
            dash: i > 0 ? [6, 3] : [],
            stroke: () => color(`--series-${i + 1}`),
            fill: () => color(`--series-${i + 1}`) + "14",
            points: { show: false, filter: isolatedPoints },
            /** @type {import("uplot").Series.Value} */
            value: (chart, n, series, index) => (index === null ? chart.data[series].at(-1) : n)?.toLocaleString("en") ?? "–",
          })),
        ],
      },
      plot.data,
      target,
    );
  }

  /**
   * @param {import("uplot")} chart
   * @param {number} series
   * @returns {number[]} the indexes of the values without a neighbor, which a line would not show
   */
  function isolatedPoints(chart, series) {
    const values = Array.from(chart.data[series]);
    return values.flatMap((value, i) => (value != null && values[i - 1] == null && values[i + 1] == null ? [i] : []));
  }

  function draw() {
    for (const [target, chart] of charts) {
      if (!target.isConnected) {
        chart.destroy();
        charts.delete(target);
      }
    }
    for (const figure of document.querySelectorAll("figure[data-plot]")) {
      const target = /** @type {HTMLElement} */ (figure.querySelector(".plot"));
      /** @type {Plot} */
      const plot = JSON.parse(figure.getAttribute("data-plot") ?? "");
      if (!plot.data[0]) continue; // no sample yet
      const chart = charts.get(target);
      if (chart) {
        chart.setSize({ width: target.clientWidth, height });
        chart.setData(plot.data);
      } else {
        charts.set(target, create(target, plot));
      }
    }
  }

  draw();
  document.addEventListener("htmx:afterSwap", draw);
  addEventListener("resize", draw);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);
})();
