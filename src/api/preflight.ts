// The parts of `weft doctor` that need neither root nor native modules, so the CLI can always run them.

import {
  inspectProgram,
  isWeftError,
  messageOf,
  ociRuntime,
  type Program,
  programProblem,
  programs,
} from "../core/index.ts";
import type { Finding } from "./schema/index.ts";
import { defineFindings, findingOf } from "./status/index.ts";

const finding = defineFindings({
  "unchecked/needs-root": (a: { error: string }) => ["warning", "not checked: requires root", a.error],
  "unchecked/failed": (a: { error: string }) => [
    "problem",
    `not checked: ${a.error}`,
    "fix the reported error and run weft doctor again",
  ],
});

/** Checks, keyed by the subject to report if one can't run. */
export type Checks = Readonly<Record<string, () => readonly Finding[] | Promise<readonly Finding[]>>>;

/** Runs checks in order. A check that throws becomes a finding, so that it can't hide the others. */
export async function runChecks(checks: Checks, describe = messageOf): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  for (const [subject, check] of Object.entries(checks)) {
    try {
      findings.push(...(await check()));
    } catch (error) {
      const reason = isWeftError(error, "ROOT_REQUIRED") ? "unchecked/needs-root" : "unchecked/failed";
      findings.push(finding(reason, subject, { error: describe(error) }));
    }
  }
  return findings;
}

/** Never reports a `problem`: networking works without these, and the installer checks before adding them. */
export async function programFindings(): Promise<readonly Finding[]> {
  const [runtime, conmon, skopeo, skopeoLoad, etcd] = await Promise.all([
    programFinding(ociRuntime(), "warning"),
    programFinding(programs.conmon, "warning"),
    programFinding(programs.skopeo, "note"),
    programFinding(programs.skopeoLoad, "note"),
    programFinding(programs.etcd, "note"),
  ]);
  return [runtime, conmon, skopeo.Level === "ok" ? skopeoLoad : skopeo, etcd];
}

async function programFinding(program: Program, level: Finding["Level"]): Promise<Finding> {
  const { binary, minimum, advice } = program;
  const status = await inspectProgram(program);
  const text =
    status.state === "ok"
      ? (["ok", `${status.path}, version ${status.version}`] as const)
      : ([level, programProblem(program, status), advice] as const);
  return findingOf(`program/${status.state}`, binary, { ...status, minimum }, text);
}
