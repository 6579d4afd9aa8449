// Draws docs/images/performance.svg from the summary table in docs/performance.md. --check verifies it instead.
import { readFileSync } from "node:fs";
import { writeOrCheck } from "./generated-file.mjs";

const page = readFileSync(new URL("../docs/performance.md", import.meta.url), "utf8");
const colors = { Faster: "#0969da", Similar: "#8c959f", Slower: "#bc4c00" };

const numberIn = (cell) => Number.parseFloat(cell.replaceAll(",", ""));
const rowPattern = /^\| (Faster|Similar|Slower) \| \[(.+?)\].*? \| (.+?) \| (.+?) \|$/gm;
const rows = Array.from(page.matchAll(rowPattern), ([, verdict, label, weft, docker]) => {
  const ratio = numberIn(weft) / numberIn(docker);
  return { verdict, label: label.replaceAll("`", ""), speed: weft.endsWith("/s") ? ratio : 1 / ratio };
}).sort((a, b) => b.speed - a.speed);

// The scale is logarithmic, so twice as fast and half as fast get bars of the same length.
const [width, top, rowHeight, labelEnd] = [960, 64, 26, 430];
const bottom = top + rows.length * rowHeight;
const xOf = (speed) => Math.round(580 + 36 * Math.log2(speed));
const text = (x, y, anchor, content) => `<text x="${x}" y="${y}" text-anchor="${anchor}">${content}</text>`;

const grid = [0.25, 1, 4, 16, 64, 256].flatMap((speed) => [
  `<path d="M${xOf(speed)} ${top}V${bottom}" stroke="${speed === 1 ? "#1f2328" : "#e6e9ec"}"/>`,
  text(xOf(speed), top - 8, "middle", `${speed}×`),
]);
const bars = rows.flatMap(({ verdict, label, speed }, index) => {
  const y = top + (index + 0.5) * rowHeight;
  const [gap, anchor] = speed < 1 ? [-6, "end"] : [6, "start"];
  return [
    text(labelEnd, y + 4, "end", label),
    `<path d="M${xOf(1)} ${y}H${xOf(speed)}" stroke="${colors[verdict]}" stroke-width="16"/>`,
    text(xOf(speed) + gap, y + 4, anchor, `${speed < 10 ? speed.toPrecision(2) : Math.round(speed)}×`),
  ];
});
const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${bottom + 16}" font-family="Arial, sans-serif" font-size="14" fill="#1f2328">
<title>weft's speed relative to Docker</title>
<rect width="100%" height="100%" fill="#fff"/>
<g font-size="16" font-weight="bold">${text(width / 2, 26, "middle", "weft's speed relative to Docker (log scale, higher is better)")}</g>
${[...grid, ...bars].join("\n")}
</svg>
`;

writeOrCheck("chart", "docs/images/performance.svg", svg);
