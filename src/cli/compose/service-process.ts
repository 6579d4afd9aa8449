// The keys of a Compose file's service that describe its programs.

import { existsSync } from "node:fs";
import type { ServiceSpecInput } from "../../api/index.ts";
import { shellWords } from "../options/shell-words.ts";
import { readUserFile } from "../options/user-file.ts";
import { splitAtEquals } from "../weft-command.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { StackOrigin } from "./declarations.ts";
import { parseDotenv } from "./dotenv.ts";
import { type Variables, variableIn } from "./interpolate.ts";
import { firstOf } from "./service-deploy.ts";
import { devicesOf } from "./service-volumes.ts";

/** Returns the fields of a task's command, except for its arguments and mounts. */
export function processOf(service: ComposeValue, origin: StackOrigin) {
  const limits = service.get("deploy")?.get("resources")?.get("limits");
  const privileged = service.get("privileged");
  const Privileged = privileged?.flag();
  if (Privileged)
    privileged?.warn("this gives the service root access to its nodes, although Swarm ignores the key");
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
    Privileged,
    SecurityOpt: service.get("security_opt")?.items().flatMap(securityOptionOf),
    Devices: devicesOf(service.get("devices")),
    Memory: firstOf(limits?.get("memory"), service.get("mem_limit"))?.bytes(),
    NanoCpus: firstOf(limits?.get("cpus"), service.get("cpus"))?.billionths(),
    PidsLimit: firstOf(limits?.get("pids"), service.get("pids_limit"))?.count(),
  };
}

function securityOptionOf(option: ComposeValue): readonly string[] {
  const text = option.text().replace(":", "=");
  if (/^(no-new-privileges(=true|=false)?|seccomp=unconfined|apparmor=.+)$/.test(text)) return [text];
  option.warn(
    `weft ignores ${option.text()}: it supports only no-new-privileges, seccomp=unconfined and apparmor`,
  );
  return [];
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
    // 0 means the default.
    Interval: check.get("interval")?.seconds() || undefined,
    Timeout: check.get("timeout")?.seconds() || undefined,
    Retries: check.get("retries")?.count() || undefined,
    StartPeriod: check.get("start_period")?.seconds(),
    StartInterval: check.get("start_interval")?.seconds() || undefined,
  };
  const test = check.get("test");
  const [form, ...words] = test?.form === "text" ? ["CMD-SHELL", test.text()] : (test?.texts() ?? []);
  if (check.get("disable")?.flag() || form === "NONE") return { Args: [] };
  if (form === undefined) return times; // the image has the test
  if (form === "CMD") return { Args: words, ...times };
  if (form === "CMD-SHELL") return { Args: ["/bin/sh", "-c", ...words], ...times };
  return check.refuse("its test should be a text, or a list that begins with CMD, CMD-SHELL or NONE");
}

/** The variables are sorted, so another order in the file replaces no task. */
function environmentOf(service: ComposeValue, { variables }: StackOrigin): string[] {
  const inFiles = (service.get("env_file")?.items() ?? []).flatMap((item) =>
    variablesInFile(item, variables),
  );
  return [...new Map([...inFiles, ...(service.get("environment")?.pairs() ?? [])])]
    .flatMap(([name, value = variableIn(variables, name)]) => (value === undefined ? [] : `${name}=${value}`))
    .sort();
}

function variablesInFile(
  item: ComposeValue,
  variables: Variables,
): readonly (readonly [string, string | undefined])[] {
  const long = item.form === "mapping" ? item : undefined;
  const isRequired = long?.get("required")?.flag() ?? true;
  const isRaw = long?.get("format")?.oneOf("raw") === "raw";
  const read = (path: string) => {
    const text = isRequired || existsSync(path) ? readUserFile(path).toString() : "";
    // For Docker's stacks and for `--env-file`, a value is the rest of its line.
    const pairs = text
      .split(/\r?\n/)
      .map((line) => line.trimStart())
      .filter((line) => line !== "" && !line.startsWith("#"))
      .map(splitAtEquals);
    // Docker's stacks refuse a name with a space, as in `export A=b`. So such a file was written for Compose.
    if (pairs.some(([name]) => /\s/.test(name))) return Object.entries(parseDotenv(text, path, variables));
    const [quoted] = pairs.find(([, value = ""]) => /^(["']).*\1$/.test(value)) ?? [];
    if (quoted !== undefined && !isRaw)
      item.warn(`the value of ${quoted} keeps its quotes, as with docker stack deploy`);
    return pairs;
  };
  return (
    (long === undefined ? item : (long.get("path") ?? long.refuse("it needs a path")))?.parse(read) ?? []
  );
}

function ulimitOf([Name, limit]: readonly [string, ComposeValue]) {
  const numberOf = (key: string) => {
    const value =
      limit.form === "mapping" ? (limit.get(key) ?? limit.refuse("it needs soft and hard")) : limit;
    return value?.text() === "-1" ? Number.MAX_SAFE_INTEGER : (value?.count() ?? 0); // no limit, as for --ulimit
  };
  return { Name, Soft: numberOf("soft"), Hard: numberOf("hard") };
}
