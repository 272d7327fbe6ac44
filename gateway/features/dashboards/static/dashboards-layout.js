// Places widgets on a grid so that no cell stays empty.

/**
 * Returns `{ column, row, width, height }` for each `{ width, height }`. The results tile a rectangle that is `columns` wide.
 * Each free run of cells, from the top left, takes the next widgets that fit, and they share its spare columns.
 * If none fits, the widgets above grow into it.
 */
export function pack(sizes, columns) {
  const boxes = sizes.map(({ width, height }) => ({ width: Math.min(width, columns), height }));
  const waiting = new Set(boxes);
  const lowest = Array(columns).fill(null); // the last box of each column
  for (;;) {
    const depths = lowest.map((box) => (box ? box.row + box.height : 0));
    const row = Math.min(...depths);
    if (!waiting.size && row === Math.max(...depths)) return boxes;
    const start = depths.indexOf(row);
    let end = start;
    while (depths[end] === row) end += 1;

    const chosen = [];
    let spare = end - start;
    for (const box of waiting) {
      if (box.width > spare) continue;
      chosen.push(box);
      waiting.delete(box);
      spare -= box.width;
    }
    if (!chosen.length) {
      for (const box of new Set(lowest.slice(start, end))) box.height += 1;
      continue;
    }
    const widest = [...chosen].sort((a, b) => b.width - a.width);
    for (let turn = 0; turn < spare; turn += 1) widest[turn % widest.length].width += 1;
    let column = start;
    for (const box of chosen) {
      Object.assign(box, { column, row });
      lowest.fill(box, column, column + box.width);
      column += box.width;
    }
  }
}

/** Packs the children of a grid by their data-width and data-height. The style sheet reads the result from --area. */
export function fillGrid(grid) {
  const columns = Number(getComputedStyle(grid).getPropertyValue("--columns"));
  const tiles = [...grid.children];
  const sizes = tiles.map(({ dataset }) => ({ width: Number(dataset.width), height: Number(dataset.height) }));
  pack(sizes, columns || 1).forEach(({ column, row, width, height }, index) => {
    tiles[index].style.setProperty("--area", `${row + 1} / ${column + 1} / span ${height} / span ${width}`);
  });
}
