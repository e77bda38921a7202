// A table that is too wide for the window becomes a list of its rows, in which
// each cell is labelled with its column's heading. manual.css has the layout.

/* global document, window */

"use strict";

/** @param {Element} table */
function labelCells(table) {
  const headings = table.querySelectorAll("th");
  for (const cell of table.querySelectorAll("td")) {
    cell.dataset.heading = headings[cell.cellIndex].textContent ?? "";
  }
}

/** @param {Element} wrapper */
function stackIfTooWide(wrapper) {
  wrapper.classList.remove("stacked");
  const isTooWide = wrapper.scrollWidth > wrapper.clientWidth;
  wrapper.classList.toggle("stacked", isTooWide);
}

for (const wrapper of document.querySelectorAll(".table-wrapper")) {
  const fit = () => stackIfTooWide(wrapper);
  labelCells(wrapper);
  // This comes before the browser scrolls to an anchor below the table.
  fit();
  document.fonts.ready.then(fit);
  window.addEventListener("resize", fit);
}
