// One cell is one section, ten to a column. Those that arrived just now are in the accent.

const shown = 1024;    // a Set with more sections has several to a cell
export const perCell = total => Math.ceil(total / shown);
export function size(sections, fresh, total) {
  const per = perCell(total), cells = Math.ceil(sections / per);
  return `--cols:${Math.ceil(cells / 10)};--rest:${cells % 10 || 10};--fresh:${Math.ceil(fresh / per / 10)}`;
}
export const bar = (sections, fresh, total) => `<i class="bar" style="${size(sections, fresh, total)}"></i>`;
