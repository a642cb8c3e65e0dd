// Checks a page with axe-core, which the test has evaluated before this script.
"use strict";

/**
 * @param {boolean} colorsOnly whether to apply only the rules that depend on the color scheme
 * @returns {Promise<string[]>} the serious and critical violations, and whether the page scrolls horizontally
 */
async function audit(colorsOnly) {
  // Charts adapt to a new size before the next frame.
  await new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)));
  const { scrollWidth, clientWidth } = document.documentElement;
  const { violations } = await axe.run(document, {
    preload: false,
    resultTypes: ["violations"],
    ...(colorsOnly && { runOnly: ["color-contrast", "link-in-text-block"] }),
  });
  const problems = violations
    .filter(({ impact }) => impact === "serious" || impact === "critical")
    .map(({ id, nodes }) => `${id} in ${nodes.length} elements, such as ${nodes[0].html.slice(0, 200)}: ${nodes[0].failureSummary}`);
  if (scrollWidth > clientWidth) problems.push(`the page is ${scrollWidth} px wide, and scrolls horizontally`);
  return problems;
}

Object.assign(window, { audit });
