// The keys of a Compose file's service that describe its programs.

import { resolve } from "node:path";
import type { ServiceSpecInput } from "../../api/index.ts";
import { shellWords } from "../options/shell-words.ts";
import { readUserFile } from "../options/user-file.ts";
import { splitAtEquals } from "../weft-command.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { StackOrigin } from "./declarations.ts";

/** Returns the fields of a task's command, except for its arguments and mounts. */
export function processOf(service: ComposeValue, origin: StackOrigin) {
  const limits = service.get("deploy")?.get("resources")?.get("limits");
  return {
    Env: environmentOf(service, origin),
    WorkingDir: service.get("working_dir")?.text(),
    User: service.get("user")?.text(),
    Tty: service.get("tty")?.flag(),
    OpenStdin: service.get("stdin_open")?.flag(),
    ReadonlyRootfs: service.get("read_only")?.flag(),
    Init: service.get("init")?.flag(),
    CapAdd: service.get("cap_add")?.texts(),
    CapDrop: service.get("cap_drop")?.texts(),
    Ulimits: service.get("ulimits")?.entries().map(ulimitOf),
    Memory: limits?.get("memory")?.bytes(),
    NanoCpus: limits?.get("cpus")?.billionths(),
    PidsLimit: limits?.get("pids")?.count(),
  };
}

/** Reads `command` or `entrypoint`: a list, or a text with the quotes of a shell. No shell runs the text. */
export function wordsOf(value: ComposeValue | undefined): string[] | undefined {
  if (value?.form !== "text") return value?.texts();
  return shellWords(value.text()) ?? value.refuse("a quote has no end");
}

/** Reads `healthcheck`. */
export function healthOf(check: ComposeValue | undefined): ServiceSpecInput["Health"] {
  if (check === undefined) return undefined;
  const times = {
    Interval: check.get("interval")?.seconds(),
    Timeout: check.get("timeout")?.seconds(),
    Retries: check.get("retries")?.count(),
    StartPeriod: check.get("start_period")?.seconds(),
  };
  const test = check.get("test");
  const [form, ...words] = test?.form === "text" ? ["CMD-SHELL", test.text()] : (test?.texts() ?? []);
  if (check.get("disable")?.flag() || form === "NONE") return { Args: [] };
  if (form === "CMD") return { Args: words, ...times };
  if (form === "CMD-SHELL") return { Args: ["/bin/sh", "-c", ...words], ...times };
  return check.refuse("it needs a test: a text, or a list that begins with CMD, CMD-SHELL or NONE");
}

/** The variables are sorted, so another order in the file replaces no task. */
function environmentOf(service: ComposeValue, { folder, variables }: StackOrigin): string[] {
  const inFiles = (service.get("env_file")?.items() ?? [])
    .flatMap(
      (file) => file.parse((path) => readUserFile(resolve(folder, path)).toString().split(/\r?\n/)) ?? [],
    )
    .map((line) => line.trimStart())
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map(splitAtEquals);
  return [...new Map([...inFiles, ...(service.get("environment")?.pairs() ?? [])])]
    .flatMap(([name, value = variables[name]]) => (value === undefined ? [] : `${name}=${value}`))
    .sort();
}

function ulimitOf([Name, limit]: readonly [string, ComposeValue]) {
  const numberOf = (key: string) => {
    const value =
      limit.form === "mapping" ? (limit.get(key) ?? limit.refuse("it needs soft and hard")) : limit;
    return value?.text() === "-1" ? Number.MAX_SAFE_INTEGER : (value?.count() ?? 0); // no limit, as for --ulimit
  };
  return { Name, Soft: numberOf("soft"), Hard: numberOf("hard") };
}
