// Draws each figure that has the attribute data-plot with uPlot, and redraws it after a refresh. Times are in the browser's zone.
"use strict";

(() => {
  /**
   * A plot has either data, whose lines share their times in seconds, or the lines of a field, each with its own times in
   * milliseconds and its values as they were written.
   * @typedef {{times: number[], values: string[]}} Line
   * @typedef {{labels: string[], data?: uPlot.AlignedData, lines?: Line[]}} Plot
   */

  /**
   * What a chart shows. texts has the written form of the values of a field, at the indexes of data.
   * @typedef {{data: uPlot.AlignedData, texts?: string[][]}} Table
   */

  /** @type {Map<Element, {chart: uPlot, table: Table, labels: string, source: string}>} */
  const charts = new Map();

  const day = 86400;
  const dashes = [[], [6, 3], [2, 3], [10, 3], [8, 3, 2, 3], [4, 6]]; // lines must differ by more than their color
  const maxMarkedPoints = 60;

  /**
   * @param {string} name
   * @returns {string} the current value of a color of console.css
   */
  const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);

  /**
   * @param {number} seconds since 1970
   * @returns {string[]} the date and the time of day
   */
  function local(seconds) {
    const offset = new Date(seconds * 1000).getTimezoneOffset() * 60;
    return new Date(Math.round((seconds - offset) * 1000)).toISOString().slice(0, -5).split("T");
  }

  /**
   * @param {{data: uPlot.AlignedData}} chart
   * @returns {boolean} whether a time of day would be ambiguous, because not all of the chart is from today
   */
  function needsDates(chart) {
    const today = local(Date.now() / 1000)[0];
    return [chart.data[0][0], chart.data[0].at(-1)].some((seconds) => local(seconds ?? 0)[0] !== today);
  }

  /** @type {uPlot.Axis.DynamicValues} */
  function timeLabels(chart, ticks, _axis, _space, increment) {
    const dated = needsDates(chart);
    return ticks.map((tick, i) => {
      if (!Number.isInteger(tick)) return null; // would repeat the label of its second
      const [date, time] = local(tick);
      if (increment >= day) return date;
      const startsDay = dated && (i === ticks.findIndex(Number.isInteger) || date !== local(ticks[i - 1])[0]);
      return (increment >= 60 ? time.slice(0, 5) : time) + (startsDay ? `\n${date}` : "");
    });
  }

  /** @type {uPlot.Axis.DynamicValues} */
  function valueLabels(_chart, ticks, _axis, _space, increment) {
    const largest = Math.max(...ticks.map(Math.abs));
    const extreme = largest >= 1e15 || largest < 1e-5;
    const notation = extreme ? "scientific" : largest >= 1e4 && increment >= largest / 100 ? "compact" : "standard";
    const format = new Intl.NumberFormat("en", { notation, maximumSignificantDigits: 14 });
    return ticks.map((n) => (n === 0 ? "0" : format.format(n)));
  }

  /** @type {uPlot.Range.Function} */
  function fitValues(_chart, min, max) {
    if (min === null) return [0, 1]; // all lines are hidden
    const size = Math.max(Math.abs(min), Math.abs(max));
    const margin = Math.max(min === max ? size / 20 || 1 : max / 12 - min / 12, size * 1e-11); // ticks must differ as floats
    return [min - margin, max + margin];
  }

  /**
   * Gives each value a row of its own. uPlot needs ascending times, so equal ones are moved apart by a microsecond.
   * @param {Line[]} lines
   * @returns {Table}
   */
  function join(lines) {
    const points = lines.flatMap(({ times, values }, line) => times.map((time, i) => ({ time, line, text: values[i] })));
    points.sort((a, b) => a.time - b.time);

    /** @type {string[][]} */
    const texts = lines.map(() => Array(points.length).fill(""));
    let previous = -Infinity;
    const times = points.map(({ time, line, text }, i) => {
      texts[line][i] = text;
      return (previous = Math.max(time / 1000, previous + 1e-6));
    });
    return { data: [times, ...texts.map((column) => column.map((text) => (text ? Number(text) : null)))], texts };
  }

  /**
   * @param {uPlot} chart
   * @param {number} series
   * @returns {number[]} the indexes of the values without a neighbor, which a line would not show
   */
  function isolatedPoints(chart, series) {
    const values = Array.from(chart.data[series]);
    return values.flatMap((value, i) => (value != null && values[i - 1] == null && values[i + 1] == null ? [i] : []));
  }

  /**
   * @param {uPlot} chart
   * @param {number} series
   * @returns {number[] | null} the indexes of the values, if they are few
   */
  function sparsePoints(chart, series) {
    const indexes = Array.from(chart.data[series]).flatMap((value, i) => (value === null ? [] : [i]));
    return indexes.length <= maxMarkedPoints ? indexes : null;
  }

  /**
   * @param {string} label
   * @param {number} i
   * @param {Table} table
   * @returns {uPlot.Series}
   */
  function lineOptions(label, i, table) {
    const stroke = () => color(`--series-${i + 1}`);
    if (!table.texts) {
      return {
        label,
        stroke,
        width: 2,
        dash: dashes[i],
        fill: () => stroke() + "14",
        points: { show: false, filter: isolatedPoints },
        value: (chart, n, series, index) => (index === null ? chart.data[series].at(-1) : n)?.toLocaleString("en") ?? "–",
      };
    }

    return {
      label,
      stroke,
      width: 1.5,
      dash: dashes[i],
      spanGaps: true,
      points: { show: false, filter: sparsePoints, fill: stroke },
      value: (_chart, _n, _series, index) => {
        const upToCursor = table.texts?.[i].slice(0, index === null ? undefined : index + 1);
        return upToCursor?.filter(Boolean).at(-1) ?? "–";
      },
    };
  }

  /**
   * @param {HTMLElement} target
   * @param {string[]} labels
   * @param {Table} table its content changes with each refresh
   * @returns {uPlot}
   */
  function create(target, labels, table) {
    /** @type {uPlot.Axis} */
    const axis = { stroke: () => color("--muted"), ticks: { show: false }, font: "11px system-ui, sans-serif" };
    return new uPlot(
      {
        width: target.clientWidth,
        height: table.texts ? 240 : 160,
        padding: [10, 32, 0, 0],
        cursor: { y: false, drag: { x: false, y: false } },
        scales: {
          x: { range: (_, min, max) => [Math.min(min, max - (table.texts ? 2 : 60)), max] },
          y: { range: table.texts ? fitValues : (_, __, max) => [0, Math.max(max * 1.1, 1)] },
        },
        axes: [
          { ...axis, size: () => (needsDates(table) ? 42 : 28), space: 80, grid: { show: false }, values: timeLabels },
          {
            ...axis,
            size: (_, values) => Math.max(44, ...(values ?? []).map((label) => 16 + 6.5 * label.length)),
            grid: { stroke: () => color("--line"), width: 1 },
            values: valueLabels,
          },
        ],
        series: [
          {
            label: "Time",
            value: (_, seconds) => local(seconds ?? table.data[0].at(-1) ?? 0).slice(needsDates(table) ? 0 : 1).join(" "),
          },
          ...labels.map((label, i) => lineOptions(label, i, table)),
        ],
      },
      table.data,
      target,
    );
  }

  /** @param {Element} target */
  function remove(target) {
    charts.get(target)?.chart.destroy();
    charts.delete(target);
  }

  /** @param {Element} figure */
  function drawFigure(figure) {
    const target = /** @type {HTMLElement} */ (figure.querySelector(".plot"));
    const source = figure.getAttribute("data-plot") ?? "";
    /** @type {Plot} */
    const plot = JSON.parse(source);
    const table = plot.lines ? join(plot.lines) : plot.data?.[0] && { data: plot.data };
    if (!table) return; // no sample yet

    const labels = JSON.stringify(plot.labels);
    const shown = charts.get(target);
    if (shown?.labels !== labels) {
      remove(target);
      charts.set(target, { chart: create(target, plot.labels, table), table, labels, source });
      return;
    }

    shown.chart.setSize({ width: target.clientWidth, height: shown.chart.height });
    if (shown.source !== source) {
      shown.source = source;
      shown.chart.setData(Object.assign(shown.table, table).data);
    }
  }

  function draw() {
    for (const target of charts.keys()) {
      if (!target.isConnected) remove(target);
    }
    document.querySelectorAll("figure[data-plot]").forEach(drawFigure);
  }

  draw();
  document.addEventListener("htmx:after:swap", draw);
  addEventListener("resize", draw);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
    [...charts.keys()].forEach(remove); // the legend keeps the colors that it was created with
    draw();
  });
})();
