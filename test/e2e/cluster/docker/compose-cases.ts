// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Compose interpolation syntax

/** A Compose project whose `app` service reports what it observes. */
export interface ComposeCase {
  /** The shell script that `app` runs. */
  readonly probe: string;
  /** The script's output, with whitespace collapsed. Omitted if `app` must not start and the deploy must fail. */
  readonly expected?: string;
  /** Additional keys for `app`. */
  readonly app?: object;
  readonly services?: Readonly<Record<string, object>>;
  readonly topLevel?: object;
  /** Files in the project directory. Those ending in .sh are executable. */
  readonly files?: Readonly<Record<string, string>>;
}

/** A service that runs a shell script. */
export const running = (script: string, keys: object = {}) => ({
  image: "box",
  stop_signal: "SIGKILL",
  command: ["sh", "-c", script.replaceAll("$", "$$$$")],
  ...keys,
});

const serve = "httpd -f -h /etc";
const retry = (command: string) => `until ${command}; do sleep 0.1; done 2> /dev/null`;
const check = (test: string) => ({ healthcheck: { test, interval: "1s", retries: 100 } });
const shared = { volumes: ["./state:/state"] };
const after = (condition: string) => ({ ...shared, depends_on: { first: { condition } } });

export const composeCases: Readonly<Record<string, ComposeCase>> = {
  interpolation: {
    files: { ".env": "TAG=v1\nPASSED=yes" },
    app: { environment: ["A=${TAG}", "B=${NONE:-default}", "C=$$TAG", "PASSED"] },
    probe: "echo $A $B $C $PASSED",
    expected: "v1 default $TAG yes",
  },
  "env-file-syntax": {
    files: { vars: `A="x y"\nB=prod # comment\nC='$B'\nD=\${B}-1\nE=a#b` },
    app: { env_file: "vars" },
    probe: "echo $A,$B,$C,$D,$E",
    expected: "x y,prod,$B,prod-1,a#b",
  },
  "env-file-precedence": {
    files: { one: "A=1\nB=1\nC=1", two: "B=2\nC=2\nD=$A$B" },
    app: { env_file: ["one", "two", { path: "none", required: false }], environment: { C: 3 } },
    probe: "echo $A $B $C $D",
    expected: "1 2 3 12",
  },
  "env-file-raw": {
    files: { vars: 'A="$B" # kept' },
    app: { env_file: [{ path: "vars", format: "raw" }] },
    probe: "echo $A",
    expected: '"$B" # kept',
  },
  process: {
    app: { user: "12:34", group_add: ["56"], working_dir: "/etc", entrypoint: "env 'A=b c'" },
    probe: "id -u; id -G; pwd; echo $A",
    expected: "12 34 56 /etc b c",
  },
  extends: {
    files: { "lib/base.yaml": "services: { base: { volumes: [./note:/note:ro] } }", "lib/note": "inherited" },
    app: { extends: { file: "lib/base.yaml", service: "base" } },
    probe: "cat /note",
    expected: "inherited",
  },
  "read-only-mounts": {
    files: { "conf/bin/run.sh": "#!/bin/sh\necho ran", "conf/note": "hidden", empty: "" },
    app: { volumes: ["./empty:/conf/note:ro", "./conf:/conf:ro"] },
    probe: "/conf/bin/run.sh; wc -c < /conf/note; touch /conf/new 2> /dev/null; echo $?",
    expected: "ran 0 1",
  },
  "shared-directory": {
    services: { writer: running(`echo written > /state/note; ${serve}`, shared) },
    app: { volumes: ["./state:/state:ro"] },
    probe: retry("grep . /state/note"),
    expected: "written",
  },
  "shared-volume": {
    topLevel: { volumes: { data: {} } },
    services: { writer: running(`echo written > /data/note; ${serve}`, { volumes: ["data:/data"] }) },
    app: { volumes: ["data:/data"] },
    probe: retry("grep . /data/note"),
    expected: "written",
  },
  "secrets-and-configs": {
    files: { key: "hush\n" },
    topLevel: { secrets: { key: { file: "key" } }, configs: { motd: { content: "hello" } } },
    app: { secrets: ["key"], configs: ["motd"] },
    probe: "cat /run/secrets/key /motd",
    expected: "hush hello",
  },
  "read-only-root": {
    app: { read_only: true, tmpfs: "/scratch" },
    probe: "touch /new 2> /dev/null; echo $?; touch /scratch/new; echo $?",
    expected: "1 0",
  },
  names: {
    services: {
      db: running(serve, {
        hostname: "store",
        container_name: "main-db",
        networks: { default: { aliases: ["sql"] } },
      }),
    },
    probe: `for name in db sql main-db; do ${retry("wget -qO- http://$name/hostname")}; done`,
    expected: "store store store",
  },
  "hostname-from-others": {
    services: { db: running(serve, { hostname: "Store", domainname: "example.test" }) },
    probe: retry("wget -qO- http://store/hostname"),
    expected: "Store",
  },
  "health-check-by-name": {
    app: { hostname: "myself", ...check("wget -qO /seen http://app/hostname") },
    probe: `httpd -h /etc; ${retry("grep . /seen")}`,
    expected: "myself",
  },
  "depends-on-started": {
    services: { first: running(`echo started > /state/note; ${serve}`, shared) },
    app: after("service_started"),
    probe: retry("grep . /state/note"),
    expected: "started",
  },
  "depends-on-healthy": {
    services: {
      first: running(`sleep 2; echo healthy > /state/note; ${serve}`, {
        ...shared,
        ...check("test -s /state/note"),
      }),
    },
    app: after("service_healthy"),
    probe: "cat /state/note",
    expected: "healthy",
  },
  "depends-on-completed": {
    services: { first: running("sleep 2; echo migrated >> /state/note", shared) },
    app: after("service_completed_successfully"),
    probe: "cat /state/note",
    expected: "migrated",
  },
  "failed-migration": {
    services: { first: running("exit 3", { restart: "no" }) },
    app: after("service_completed_successfully"),
    probe: "echo started",
  },
  build: {
    files: { "src/Dockerfile": "FROM box\nARG TAG\nENV TAG=$TAG\nCOPY note /note", "src/note": "built\n" },
    app: { image: undefined, build: { context: "src", args: { TAG: "v2" } } },
    probe: "cat /note; echo $TAG",
    expected: "built v2",
  },
};
