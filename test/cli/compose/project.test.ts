// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Compose interpolation syntax
import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { StackSpec } from "../../../src/api/index.ts";
import { type ProjectOptions, readComposeFiles } from "../../../src/cli/compose/index.ts";

/** Loads a stack from the .yml entries of `files`. Paths in the result are rebased onto `/srv`. */
async function read(files: Readonly<Record<string, string>>, options: ProjectOptions = {}) {
  using dir = mkdtempDisposableSync(join(tmpdir(), "weft-compose-"));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(dir.path, name)), { recursive: true });
    writeFileSync(join(dir.path, name), content);
  }
  const environment = { cwd: () => dir.path, env: { SHELL_VALUE: "shell" }, stdin: Readable.from([]) };
  const composeFile = Object.keys(files).filter((name) => name.endsWith(".yml"));
  const {
    spec,
    warnings,
    errors,
    locations: places,
    text,
  } = await readComposeFiles("app", { composeFile, ...options }, environment);
  const whole = errors.length === 0 ? StackSpec.parse(spec) : undefined;
  if (whole !== undefined) {
    const again = await readComposeFiles(
      "app",
      { composeFile: ["-"] },
      { ...environment, cwd: () => "/", stdin: Readable.from([text()]) },
    );
    assert.deepEqual(
      [again.errors, StackSpec.parse(again.spec)],
      [[], whole],
      `the rendered config should round-trip:\n${text()}`,
    );
  }
  const data = JSON.parse(
    JSON.stringify({ whole, diagnostics: [...errors, ...warnings] }).replaceAll(dir.path, "/srv"),
  );
  const at = (path: string): unknown => path.split(".").reduce((part, key) => part?.[key], data.whole);
  return { at, diagnostics: String(data.diagnostics.join("\n")), places };
}

/** Returns a minimal Compose file with `line` as line 4. */
const web = (line: string) => `services:\n  web:\n    image: box\n    ${line}\n`;
const command = "Services.0.Container.Command";
const mount = `${command}.Mounts.0`;

const keys: readonly (readonly [line: string, field: string, value: unknown])[] = [
  ["volumes: ['/a:/b:ro,z,rslave,cached']", `${mount}.Options`, ["z", "rslave"]],
  [
    "volumes: [{ type: bind, source: a, target: /b, bind: { propagation: rshared } }]",
    `${mount}.Options`,
    ["rshared"],
  ],
  ["volumes: [{ type: bind, source: a, target: /b, consistency: cached }]", `${mount}.Source`, "/srv/a"],
  ["volumes: [{ source: a, target: /b, volume: {} }]\nvolumes: { a: }", `${mount}.Options`, []],
  [
    "volumes: [{ source: a, target: /b, volume: { nocopy: true } }]\nvolumes: { a: }",
    `${mount}.Options`,
    ["nocopy"],
  ],
  ["volumes: [{ type: tmpfs, target: /b, tmpfs: { mode: 1777 } }]", `${mount}.Options`, ["mode=1777"]],
  ["volumes: [/a:/b, /c:/b/]", `${mount}.Source`, "/c"],
  [
    "volumes: [a:/b]\nvolumes: { a: { driver_opts: { type: nfs } }, b: { driver: pxd } }",
    `${mount}.Volume.Options`,
    { type: "nfs" },
  ],
  ["volumes: [a:/b]\nvolumes: { a: { external: true } }", `${mount}.Volume`, undefined],
  ["shm_size: 1.5k", `${mount}.Options`, ["size=1536", "mode=1777"]],
  [
    "devices: [/dev/a, '/dev/b:/c:r']",
    `${command}.Devices.1`,
    { Source: "/dev/b", Target: "/c", Permissions: "r" },
  ],
  ["privileged: false", `${command}.Privileged`, false],
  ["security_opt: ['no-new-privileges:true']", `${command}.SecurityOpt`, ["no-new-privileges=true"]],
  [
    "mem_limit: 1g\n    deploy: { resources: { limits: { memory: 1.5G } } }",
    `${command}.Memory`,
    1.5 * 2 ** 30,
  ],
  ["cpus: 0.5", `${command}.NanoCpus`, 5e8],
  ["env_file: [{ path: missing, required: false }]", `${command}.Env`, []],
  ["environment: { A: '$$B', C: '007', D: no }", `${command}.Env`, ["A=$B", "C=007", "D=no"]],
  [
    "deploy: { resources: { reservations: { memory: 1k, cpus: '0.1' } } }",
    "Services.0.Reservations",
    { Memory: 1024, NanoCpus: 1e8 },
  ],
  ["deploy: { placement: { max_replicas_per_node: 2 } }", "Services.0.MaxReplicasPerNode", 2],
  ["deploy: { rollback_config: { order: start-first } }", "Services.0.Rollback.Order", "start-first"],
  [
    "deploy: { placement: { preferences: [{ spread: node.labels.zone }] } }",
    "Services.0.SpreadOver.0",
    "node.labels.zone",
  ],
  ["deploy: { mode: global-job }", "Services.0.Mode", "global-job"],
  ["networks: [a]\nnetworks: { a: { external: true, driver_opts: { b: c } } }", "Networks", []],
  [
    "networks: [a]\nnetworks: { a: { driver_opts: { encrypted: 'yes' } } }",
    "Networks.0.Options",
    { encrypted: "true" },
  ],
  ["env_file: spaced", `${command}.Env`, ["A=b"]],
  ["scale: 2\n---\n# the end", "Services.0.Replicas", 2],
  ["user: '${A:-{}'", `${command}.User`, "{"],
  ["environment: [constructor, 'B=${toString:-x}']", `${command}.Env`, ["B=x"]],
  [
    "secrets: [a]\n  off: { image: box, profiles: [p], secrets: [a, { source: b }] }\nsecrets: { a: { file: data }, b: { file: missing } }",
    "Secrets.length",
    1,
  ],
  [
    "\nnetworks: { default: { enable_ipv6: false, ipam: { config: [subnet: 'fd00::/64', subnet: 10.1.0.0/24] } } }",
    "Networks.0.IPAM.Config.0.Subnet",
    "10.1.0.0/24",
  ],
  ["scale: 3", "Services.0.Replicas", 3],
  [
    "platform: linux/arm64/v8",
    "Services.0.Constraints",
    ["node.platform.os==linux", "node.platform.arch==arm64"],
  ],
  ["restart: always\n    expose: [80]", "Services.0.Restart.Condition", "any"],
  [
    'expose: [80, "53/udp", 8000-8010, "8080:80", 80/http, 0]',
    "Services.0.Container.ExposedPorts",
    ["80", "53/udp", "8000-8010"],
  ],
  ["restart: 'no'", "Services.0.Restart.Condition", "none"],
  ["restart: on-failure:3", "Services.0.Restart.MaxAttempts", 3],
  ["restart: 'no'\n    deploy: { restart_policy: { delay: 1s } }", "Services.0.Restart.Condition", "any"],
  ["container_name: site", "Services.0.Container.Networks.0.Aliases", ["web", "site"]],
  ["healthcheck: { start_interval: 2s }", "Services.0.Health", { StartInterval: 2 }],
  ["healthcheck: { disable: false, interval: 1s, retries: 0 }", "Services.0.Health", { Interval: 1 }],
  [
    "logging: { options: { tag: a, max-size: 1m } }",
    "Services.0.Container.LogConfig",
    { MaxSize: 2 ** 20, Options: { tag: "a" } },
  ],
  ["ports: [{ target: 80, host_ip: 0.0.0.0 }, '::81']", "Services.0.Ports.1.Target", 81],
  ["ports: ['[::1]:80:80']", "Services.0.Ports.0.HostAddress", "::1"],
  ["ports: [{ target: 80, host_ip: eth0, mode: host }]", "Services.0.Ports.0.HostAddress", "eth0"],
  [
    "secrets: [a]\nsecrets: { a: { file: data } }",
    "Secrets.0",
    { Name: "app_a", Labels: {}, Data: btoa("hush") },
  ],
  ["secrets: [a]\nsecrets: { a: { environment: SHELL_VALUE } }", "Secrets.0.Data", btoa("shell")],
  [
    "secrets: [a]\nsecrets: { a: { external: true, name: far } }",
    "Services.0.Secrets.0",
    { Name: "far", Target: "a", Uid: 0, Gid: 0, Mode: 0o444 },
  ],
  [
    "configs: [{ source: a, uid: '7', mode: 0440 }]\nconfigs: { a: { content: $SHELL_VALUE } }",
    "Services.0.Configs.0.Mode",
    0o440,
  ],
  ["configs: [{ source: a, mode: 288 }]\nconfigs: { a: { content: b } }", "Services.0.Configs.0.Mode", 0o440],
  ["configs: [{ source: a, mode: 440 }]\nconfigs: { a: { content: b } }", "Services.0.Configs.0.Mode", 0o440],
  [
    "configs: [{ source: a, mode: '420' }]\nconfigs: { a: { content: b } }",
    "Services.0.Configs.0.Mode",
    0o420,
  ],
  [
    "volumes: [a:/a]\nvolumes: { a: { driver_opts: { device: ../../../../../a } } }",
    `${mount}.Volume.Options.device`,
    "/a",
  ],
  ["configs: [{ source: a, mode: 755 }]\nconfigs: { a: { content: b } }", "Services.0.Configs.0.Mode", 0o755],
];

test("accepts privileged: true with a warning about root access", async () => {
  const { at, diagnostics } = await read({ "a.yml": web("privileged: true") });
  assert.equal(at(`${command}.Privileged`), true);
  assert.match(diagnostics, /^.*privileged.*root access to its nodes.*$/);
});

test("applies common Compose keys without warnings", async () => {
  for (const [line, field, value] of keys) {
    const { at, diagnostics } = await read({ "a.yml": web(line), data: "hush", spaced: "A = 'b' # c" });
    assert.deepEqual([diagnostics, at(field)], ["", value], line);
  }
});

const diagnosticCases: readonly (readonly [line: string, diagnostic: RegExp, isAccepted?: true])[] = [
  [
    "volumes: [a:/b]\nvolumes:\n  a:\n    driver: rexray",
    /^a.yml:7: volumes.a.driver: only the local volume driver is supported/,
  ],
  ["volumes: ['/a:/b:nocopy']", /^a.yml:4: .*unknown option "nocopy"/],
  ["secrets: [a]", /^a.yml:4: .*undefined secret a/],
  ["secrets: [a]\nsecrets:\n  a:\n    file: missing", /^a.yml:7: .*cannot read \/srv\/missing/],
  ["secrets: [a]\nsecrets: { a: { environment: UNSET } }", /variable UNSET is not set/],
  ["configs: [a]\nconfigs: { a: }", /exactly one of file/],
  [
    "configs: [a]\nconfigs: { a: { content: a, template_driver: golang } }",
    /template_driver: .*Templates are not expanded/,
  ],
  ["ports: ['localhost:80:80']", /^a.yml:4: .*use 127.0.0.1 or ::1/],
  ["network_mode: service:db", /cannot share a network namespace/],
  ["x-weft-rootfs: /", /both an image and a rootfs/],
  ["extends: web", /^a.yml:4: services.web.extends: service web extends itself/],
  ["extends: { file: missing.yaml, service: a }", /^a.yml:4: .*cannot read/],
  ["extends: db", /^a.yml:4: .*service "db" not found in .*a.yml/],
  ["x-a: &a [*a]", /invalid YAML: alias a refers to an undefined anchor/],
  ["network_mode: host\n    ports: [80, '81:81']", /^$/, true],
  ["network_mode: host\n    ports: ['8080:80']", /^a.yml:5: .*with host networking/],
  ["network_mode: host\n    ports: ['127.0.0.1:80:80']", /^a.yml:5: .*at every address/],
  [
    "\nnetworks: { default: { ipam: { config: [{ subnet: 10.1.0.0/24, gateway: 10.1.0.1 }] } } }",
    /gateway: key ignored/,
    true,
  ],
  ["links: ['db:sql']", /ignoring link alias sql/, true],
  ["ipc: host\n  a: { image: a, ipc: host }", /^a.yml:4: .* key ignored.* \(also applies to a\)$/, true],
  ["volumes: [a:/b]\nvolumes: { a: { driver_opts: { size: 1 } } }", /the size limit can't be enforced/],
  ["env_file: quoted", /unlike Swarm, .* changes A/, true],
];

test("reports unsupported settings with a line number and reason", async () => {
  for (const [line, pattern, isAccepted = false] of diagnosticCases) {
    const { at, diagnostics } = await read({ "a.yml": web(line), quoted: 'A="b"' });
    assert.match(diagnostics, pattern);
    assert.equal(at("Services") !== undefined, isAccepted, line);
  }
});

const merges: readonly (readonly [first: string, later: string, field: string, value: unknown])[] = [
  ["command: [a, b]", "command: [c]", `${command}.Args`, ["c"]],
  [
    "healthcheck: { test: [CMD, a], retries: 2 }",
    "healthcheck: { test: [CMD, b] }",
    "Services.0.Health",
    { Args: ["b"], Retries: 2 },
  ],
  ["environment: [A=1, B=1]", "environment: { B: 2, C: 2 }", `${command}.Env`, ["A=1", "B=2", "C=2"]],
  ["environment: { SHELL_VALUE: a }", "environment: [SHELL_VALUE]", `${command}.Env`, ["SHELL_VALUE=shell"]],
  ["environment: [A=1, B=1]", "environment: { A: !reset null }", `${command}.Env`, ["B=1"]],
  ["ports: [81:80]", "ports: [81:80, 82:80]", "Services.0.Ports.length", 2],
  ["ports: [eth0:81:80, eth1:81:80]", "ports: [82:80]", "Services.0.Ports.length", 3],
  ["ports: [81:80]", "ports: [10.0.0.0/8:81:80/tcp]", "Services.0.Ports.0.HostAddress", "10.0.0.0/8"],
  ["ports: [81:80]", "ports: [81:80/tcp, 81:80/udp]", "Services.0.Ports.length", 2],
  ["ports: [81:80/udp]", "ports: [81:90/UDP]", "Services.0.Ports.0.Target", 90],
  [
    "ports: [81:80]",
    "ports: [81:90]",
    "Services.0.Ports",
    [{ Published: 81, Target: 90, Protocol: "tcp", Mode: "ingress" }],
  ],
  [
    "ports: ['0.0.0.0:81:80']",
    "ports: [{ published: 81, target: 80, mode: host }]",
    "Services.0.Ports.0.Mode",
    "host",
  ],
  ["ports: [80, 81:80]", "ports: [81, { target: 80, published: 0 }]", "Services.0.Ports.length", 3],
  ["entrypoint: [a, b]", "entrypoint: [c]", `${command}.Entrypoint`, ["c"]],
  [
    "extra_hosts: ['a:1.1.1.1']",
    "extra_hosts: { b: 2.2.2.2 }",
    "Services.0.Container.ExtraHosts",
    ["a:1.1.1.1", "b:2.2.2.2"],
  ],
  [
    "extra_hosts: { a: 1.1.1.1 }",
    "extra_hosts: ['b:2.2.2.2']",
    "Services.0.Container.ExtraHosts",
    ["a:1.1.1.1", "b:2.2.2.2"],
  ],
  ["tmpfs: /t:size=1", "tmpfs: [/t/:size=2]", `${mount}.Options`, ["size=2"]],
  ["devices: [/dev/a:/c]", "devices: [/dev/b:/c:r]", `${command}.Devices.0.Source`, "/dev/b"],
  ["ports: [81:80]", "ports: !override [82:80]", "Services.0.Ports.0.Published", 82],
  ["ports: [81:80]", "ports: !reset []", "Services.0.Ports", []],
  ["ports: [81:80]", "ports:", "Services.0.Ports.length", 1],
  ["dns: 1.1.1.1", "dns: 9.9.9.9", "Services.0.Container.Dns", ["1.1.1.1", "9.9.9.9"]],
  ["volumes: [/a:/b:ro]", "volumes: [{ type: bind, source: ./c, target: /b }]", `${mount}.Source`, "/srv/c"],
  [
    "logging: { driver: gelf, options: { a: b } }",
    "logging: { driver: local }",
    "Services.0.Container.LogConfig",
    { Driver: "local" },
  ],
  ["deploy: { replicas: 2, labels: [a=1] }", "deploy: { labels: [a=2] }", "Services.0.Labels", { a: "2" }],
];

test("applies the same merge rules to override files and extends", async () => {
  for (const [first, later, field, value] of merges)
    for (const files of [
      { "a.yml": web(first), "other/b.yml": web(later) },
      { "base.yaml": web(first), "a.yml": web(`${later}\n    extends: { file: base.yaml, service: web }`) },
    ]) {
      const { at, diagnostics } = await read(files);
      assert.deepEqual([diagnostics, at(field)], ["", value], `${first} and ${later}`);
    }
});

test("an override file can replace a stack's secrets, configs and subnets", async () => {
  const top = "secrets: { s: { file: data }, t: { file: data } }\nconfigs: { s: { file: data } }\n";
  const network = (subnet: string) =>
    `networks: { default: { ipam: { config: [{ subnet: ${subnet} }] } } }\n`;
  const later = [
    "secrets: [{ source: t, target: /run/secrets/s }]",
    "configs: [{ source: s, target: /s, mode: 0400 }]",
    "extends: { file: base.yaml, service: web }",
    "ports: !reset []",
  ];
  const { at, diagnostics } = await read({
    "a.yml": web("secrets: [s]\n    configs: [s]\n    ports: [80]") + top + network("10.1.0.0/24"),
    "b.yml": web(later.join("\n    ")) + network("10.2.0.0/24"),
    "base.yaml": web(""),
    data: "hush",
  });
  const fields = ["Secrets.0.Name", "Configs.0.Mode", "Ports"].map((field) => at(`Services.0.${field}`));
  assert.deepEqual(
    [diagnostics, ...fields, at("Networks.0.IPAM.Config.0.Subnet")],
    ["", "app_t", 0o400, [], "10.2.0.0/24"],
  );
});

test("resolves paths inherited through extends relative to the base Compose file", async () => {
  const files = (line: string) => ({
    "a.yml": "services:\n  web:\n    extends: { file: lib/b.yaml, service: middle }\n",
    "lib/b.yaml": `${web(line)}  middle:\n    extends: web\n`,
  });
  const { at, places } = await read(files("volumes: [./a:/b]"));
  assert.deepEqual([at(`${mount}.Source`), places.get("service app_web")], ["/srv/lib/a", "a.yml:2"]);
  assert.match((await read(files("tty: perhaps"))).diagnostics, /^lib\/b.yaml:4: services.web.tty: /);
});

test("reads a seccomp profile relative to the Compose file", async () => {
  const { at } = await read({ "d/a.yml": web("security_opt: ['seccomp:p.json']"), "d/p.json": "\uFEFF{ }" });
  assert.deepEqual(at(`${command}.SecurityOpt`), ["seccomp={}"]);
});

test("takes variables from the shell first, then from --env-file or .env", async () => {
  const files = {
    "a.yml": `${web("user: $A $SHELL_VALUE\n    environment: [A]")}  debug: { image: box, profiles: [tools, debug] }\n`,
    ".env": "A=usual\nSHELL_VALUE=file",
    other: "A=other\nCOMPOSE_PROFILES=debug",
    later: "A=$A-later",
  };
  const outcome = async (options: ProjectOptions) => {
    const { at } = await read(files, options);
    return `${at(`${command}.User`)} ${at("Services.length")}`;
  };
  assert.equal(await outcome({}), "usual shell 1");
  assert.equal(await outcome({ envFile: ["other"] }), "other shell 2");
  assert.equal(await outcome({ envFile: ["other", ".env"], profile: ["none"] }), "usual shell 1");
  assert.equal(await outcome({ envFile: [".env", "later"] }), "usual-later shell 1");
  assert.equal(await outcome({ profile: ["*"] }), "usual shell 2");
});

test("reads env_file like Compose, and warns without printing values where Swarm differs", async () => {
  for (const [key, content, expected, warning] of [
    ["e", 'A="hush"\nB=hush # note\nC=c', ["A=hush", "B=hush", "C=c"], /^.*changes A, B\. .*$/],
    ["e", "SHELL_VALUE\nUNSET", ["SHELL_VALUE=shell"], /^$/],
    ["e", 'A="hush', ['A="hush'], /e:1: .*literally/],
    ["[first, { path: e }]", "A=$F-$SHELL_VALUE", ["A=f-shell", "F=f"], /^$/],
    ["[{ path: e, format: raw }]", 'A="$B" # c', ['A="$B" # c'], /^$/],
    ["e", 'export A="hush', undefined, /e:1: expected NAME=value, /],
  ] as const) {
    const { at, diagnostics } = await read({ "a.yml": web(`env_file: ${key}`), e: content, first: "F=f" });
    assert.deepEqual(at(`${command}.Env`), expected, content);
    assert.match(diagnostics, warning);
    assert.doesNotMatch(diagnostics, /hush/);
  }
});

test("doesn't compare an env_file with Swarm's reading if Swarm would reject the file", async () => {
  const diagnosticsWith = async (line: string) =>
    (await read({ "a.yml": web(`env_file: a.env\n    ${line}`), "a.env": 'A="b"' })).diagnostics;
  assert.match(await diagnosticsWith(""), /unlike Swarm/);
  assert.equal(await diagnosticsWith("depends_on: { db: { required: false } }"), "");
  assert.equal(
    await diagnosticsWith("\n  job: { image: a, depends_on: { web: { condition: service_started } } }"),
    "",
  );
});
