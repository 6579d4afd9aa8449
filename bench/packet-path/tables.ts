import type { PacketPathResults, PathFigure } from "./packet-path.ts";
import { pathNames } from "./site.ts";
import type { Mode } from "./timer.ts";
import { checkWorlds, mainWorlds, type World } from "./worlds.ts";

const modeTitles: Readonly<Record<Mode, string>> = {
  tcp: "TCP round trip",
  udp: "UDP round trip",
  bulk: "Bulk transfer",
  http: "HTTP request",
  connect: "New connection",
  flows: "10,000 flows",
};

type Row = readonly string[];

/** Formats the results as Markdown for bench/README.md. Times are shown for the first mode only. */
export function packetPathTables({ versions, figures }: PacketPathResults): readonly string[] {
  const modes = [...new Set(figures.map(({ mode }) => mode))];
  const [firstMode = "tcp"] = modes;
  return [
    `${modeTitles[firstMode]} in µs, with \`br_netfilter\` off (Linux ${versions.linux}, Docker ${versions.docker}):`,
    ...markdownTable(
      ["Path", ...mainWorlds.map(({ name }) => name)],
      timeRows(figures.filter(({ mode, bridgeNetfilter }) => mode === firstMode && !bridgeNetfilter)),
    ),
    "Relative speed with `br_netfilter` off and, in parentheses, on. Higher is better:",
    ...markdownTable(
      ["Comparison", "Path", ...modes.map((mode) => modeTitles[mode])],
      [...mainWorlds, ...checkWorlds].flatMap((world) =>
        (world.baselines ?? []).flatMap((baseline) => speedRows(figures, world, baseline, modes)),
      ),
    ),
  ];
}

function timeRows(figures: readonly PathFigure[]): readonly Row[] {
  return pathNames.map((path) => {
    const cell = ({ name }: World) =>
      figures.find((figure) => figure.world === name && figure.path === path)?.microseconds.toFixed(1) ?? "";
    return [path, ...mainWorlds.map(cell)];
  });
}

function speedRows(
  figures: readonly PathFigure[],
  { name }: World,
  baseline: World,
  modes: readonly Mode[],
): readonly Row[] {
  const compared = figures.filter(({ world, speeds }) => world === name && baseline.name in speeds);
  return [...new Set(compared.map(({ path }) => path))].map((path, index) => {
    const speed = (mode: Mode, enabled: boolean) =>
      compared
        .find((figure) => figure.path === path && figure.mode === mode && figure.bridgeNetfilter === enabled)
        ?.speeds[baseline.name]?.toFixed(2);
    const title = index === 0 ? `${name} vs. ${baseline.name}` : "";
    const cell = (off = "", on?: string) => (on === undefined ? off : `${off} (${on})`);
    return [title, path, ...modes.map((mode) => cell(speed(mode, false), speed(mode, true)))];
  });
}

function markdownTable(header: Row, rows: readonly Row[]): readonly string[] {
  const lines = [header, header.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`);
  return ["", ...lines, ""];
}
