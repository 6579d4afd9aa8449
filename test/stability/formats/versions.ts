// Ties each kind of snapshot to its version number and its files in test/fixtures/stability/formats.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { protocolVersion } from "../../../src/cluster/protocol.ts";
import { formatVersion } from "../../../src/migrations/index.ts";
import { repositoryDir } from "../../support/fixture-file.ts";
import { messageFormats } from "./message-formats.ts";
import { differences, frozenViolations, parseSnapshot, type Snapshot } from "./snapshot.ts";
import { storedFormats } from "./stored-formats.ts";

export interface Versioned {
  /** The start of the snapshots' file names. */
  readonly name: string;
  readonly version: number;
  /** The formats in the source. */
  readonly current: Snapshot;
  /** The checked-in snapshots, by version. */
  readonly recorded: ReadonlyMap<number, Snapshot>;
  /** What to do before recording a snapshot of changed formats. */
  readonly steps: readonly string[];
}

const dir = "test/fixtures/stability/formats";

/** Returns a snapshot's path from the repository's root. */
export function snapshotFile(name: string, version: number): string {
  return `${dir}/${name}-${version}.txt`;
}

function recordedSnapshots(name: string): ReadonlyMap<number, Snapshot> {
  const versions = readdirSync(join(repositoryDir(), dir))
    .flatMap((file) => new RegExp(`^${name}-(\\d+)\\.txt$`).exec(file)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => a - b);
  const read = (version: number) => readFileSync(join(repositoryDir(), snapshotFile(name, version)), "utf8");
  return new Map(versions.map((version) => [version, parseSnapshot(read(version))]));
}

export const store: Versioned = {
  name: "store",
  version: formatVersion,
  current: await storedFormats(),
  recorded: recordedSnapshots("store"),
  steps: [
    `Set formatVersion to ${formatVersion + 1} in src/migrations/formats.ts.`,
    `Add a migration from format ${formatVersion} to the list there. Migrations don't reach files outside the store, so existing files must stay readable.`,
  ],
};

export const protocol: Versioned = {
  name: "protocol",
  version: protocolVersion,
  current: await messageFormats(),
  recorded: recordedSnapshots("protocol"),
  steps: [`Set protocolVersion to ${protocolVersion + 1} in src/cluster/protocol.ts.`],
};

/** Returns a message if a frozen format is incompatible with any recorded version. */
export function frozenProblem({ name, current, recorded }: Versioned): string | undefined {
  for (const [version, snapshot] of recorded) {
    const violations = frozenViolations(snapshot, current);
    if (violations.length === 0) continue;
    return [
      `Frozen formats are incompatible with ${snapshotFile(name, version)}:`,
      ...violations.map((one) => `  ${one}`),
      "Nodes exchange these across protocol versions, so a new version doesn't help. Undo the change.",
      "You may only add optional fields, and only to objects that ignore unknown fields.",
    ].join("\n");
  }
  return undefined;
}

/** Returns a message unless the formats in the source match the snapshot of their version. */
export function changeProblem({ name, version, current, recorded, steps }: Versioned): string | undefined {
  const file = snapshotFile(name, version);
  const snapshot = recorded.get(version);
  if (snapshot === undefined) return `${file} is missing. Run npm run formats, and commit the file.`;
  const changes = differences(snapshot, current);
  if (changes.length === 0) return undefined;
  const allSteps = [...steps, `Run npm run formats, and commit ${snapshotFile(name, version + 1)}.`];
  return [
    `Formats differ from ${file}:`,
    ...changes.map((one) => `  ${one}`),
    "Don't edit the snapshot. Undo the change, or give it a new version:",
    ...allSteps.map((step, at) => `  ${at + 1}. ${step}`),
    'See "Changing a format" in CONTRIBUTING.md.',
  ].join("\n");
}
