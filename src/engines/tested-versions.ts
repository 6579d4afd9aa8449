import { existsSync } from "node:fs";
import { defineFindings, type Engine, type EngineName, type Finding } from "../api/index.ts";
import { dockerSocket } from "./docker/docker-engine.ts";

const finding = defineFindings({
  "engine/unmet-requirement": (a: { engine: string; message: string }) => [
    "problem",
    a.message,
    `see docs/guides/${a.engine}.md for the requirements`,
  ],
  "engine/not-added": (a: { engine: string }) => [
    "note",
    "running, but not connected to weft",
    `to use weft networks in its containers, run weft engine add ${a.engine}`,
  ],
  "engine/tested": (a: { version: string }) => ["ok", `version ${a.version} (tested with weft)`],
  "engine/untested": (a: { engine: EngineName; version: string }) =>
    isTooOld(a.engine, a.version)
      ? [
          "warning",
          `version ${a.version} (not tested with weft)`,
          `it may still work. Tested major versions: ${testedVersions[a.engine].join(", ")}`,
        ]
      : ["ok", `version ${a.version}`],
});

/** Engine major versions that the test suite covers, and Docker 29 and Podman 6, which were checked by hand. */
const testedVersions: Readonly<Record<EngineName, readonly number[]>> = {
  docker: [20, 26, 28, 29],
  podman: [4, 5, 6],
};

/** Whether weft was tested with the major version of `version`, such as `28.5.2`. */
export function isTested(engine: EngineName, version: string): boolean {
  return testedVersions[engine].includes(Number.parseInt(version, 10));
}

/** Whether `version` predates every tested one. Later versions keep their APIs, so they need no warning. */
export function isTooOld(engine: EngineName, version: string): boolean {
  return testedVersions[engine].every((major) => Number.parseInt(version, 10) < major);
}

/** Returns the `weft doctor` findings for an engine. */
export function engineFindings({ Name, Version, Tested, Problems }: Engine): readonly Finding[] {
  const problems = Problems.map((message) =>
    finding("engine/unmet-requirement", Name, { engine: Name, message }),
  );
  if (Version === "") return problems;
  const version: Finding = Tested
    ? finding("engine/tested", Name, { version: Version })
    : finding("engine/untested", Name, { engine: Name, version: Version });
  return [version, ...problems];
}

/** Reports running engines that haven't been added. An engine's bridge shows that it shares weft's network namespace. */
export function unaddedEngineFindings(
  added: readonly Pick<Engine, "Name">[],
  links: readonly string[],
  exists: (path: string) => boolean = existsSync,
): readonly Finding[] {
  const running = {
    docker: links.includes("docker0") && exists(dockerSocket), // the bridge outlives dockerd
    podman: links.some((link) => /^(cni-)?podman\d+$/.test(link)),
  };
  return Object.entries(running)
    .filter(([engine, isRunning]) => isRunning && !added.some(({ Name }) => Name === engine))
    .map(([engine]) => finding("engine/not-added", engine, { engine }));
}
