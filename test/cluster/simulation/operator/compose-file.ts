import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { StackSpec } from "../../../../src/api/index.ts";
import { readComposeFiles } from "../../../../src/cli/compose/index.ts";
import { isPath } from "./storage.ts";

export interface FileMount {
  /** A key of {@link volumes}, an external volume or a host path. Empty for an anonymous volume. */
  readonly source: string;
  readonly target: string;
  readonly isReadOnly?: boolean;
}

export interface FileService {
  readonly name: string;
  readonly repository: string;
  readonly tag: number;
  readonly command: readonly string[];
  readonly setting: number;
  readonly replicas: number | "global";
  readonly isStartFirst: boolean;
  readonly constraints: readonly string[];
  readonly mounts: readonly FileMount[];
  readonly optsIn: boolean;
}

export type ComposeFile = readonly FileService[];

/** The top-level volumes of every file. Only `data` and `other` get the stack's name as a prefix. */
export const volumes = { data: {}, other: {}, fixed: { name: "fixed" }, shared: { external: true } } as const;

/** Converts a file to a deploy request with the CLI's translator. */
export async function translate(stack: string, file: ComposeFile): Promise<StackSpec> {
  const services = Object.fromEntries(file.map((service) => [service.name, composeService(service)]));
  const external = file
    .flatMap(({ mounts }) => mounts)
    .filter(({ source }) => source !== "" && !isPath(source))
    .map(({ source }) => [source, { external: true }]);
  const declared = { ...Object.fromEntries(external), ...volumes };
  const stdin = Readable.from([JSON.stringify({ services, volumes: declared })]);
  const environment = { cwd: () => "/not/there", env: {}, stdin };
  const { spec, errors } = await readComposeFiles(stack, { composeFile: ["-"] }, environment);
  assert.deepEqual(errors, []);
  return StackSpec.parse(spec);
}

function composeService(service: FileService) {
  const { repository, tag, command, setting, replicas, isStartFirst, constraints, mounts, optsIn } = service;
  return {
    image: `${repository}:${tag}`,
    ...(command.length > 0 && { command }),
    environment: [`SETTING=${setting}`],
    network_mode: "none",
    volumes: mounts.map(composeMount),
    deploy: {
      ...(replicas === "global" ? { mode: "global" } : { replicas }),
      placement: { constraints },
      update_config: { order: isStartFirst ? "start-first" : "stop-first", monitor: "100ms" },
      restart_policy: { delay: "100ms" },
    },
    ...(optsIn && { "x-weft-allow-multiple-writers": true }),
  };
}

function composeMount(mount: FileMount) {
  const { source, target, isReadOnly = false } = mount;
  if (!isPath(source)) return mountText(mount);
  return { type: "bind", source, target, read_only: isReadOnly, bind: { create_host_path: true } };
}

function mountText({ source, target, isReadOnly }: FileMount): string {
  return source === "" ? target : `${source}:${target}${isReadOnly ? ":ro" : ""}`;
}

/** Summarizes a service for the list of steps. */
export function describeService(service: FileService): string {
  const { name, repository, tag, command, setting, replicas, isStartFirst, constraints, mounts, optsIn } =
    service;
  const flags = [...(isStartFirst ? ["start-first"] : []), ...(optsIn ? ["opt-in"] : [])];
  const parts = [`${repository}:${tag}`, ...command, `SETTING=${setting}`, `replicas=${replicas}`];
  return `${name}(${[...parts, ...mounts.map(mountText), ...constraints, ...flags].join(" ")})`;
}
