// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Compose interpolation syntax
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { readComposeFiles } from "../../../src/cli/compose/index.ts";

const environment = (text = "") => ({
  cwd: () => "/srv",
  env: { SET: "3", EMPTY: "" },
  stdin: Readable.from([text]),
});
const read = (text: string) => readComposeFiles("app", { composeFile: ["-"] }, environment(text));
/** Returns a minimal Compose file with `line` as line 4. */
const withLine = (line: string) => `services:\n  web:\n    image: box\n    ${line}\n`;
/** Returns the field at a dotted path after a JSON round trip, as the daemon would see it. */
const sent = (value: unknown, path: string): unknown =>
  path.split(".").reduce((part, key) => part?.[key], JSON.parse(JSON.stringify(value)));

const port = { Published: 8080, Target: 80, Protocol: "tcp", Mode: "ingress" };
const translations: readonly (readonly [line: string, field: string, value: unknown])[] = [
  ["x-note: mine", "Name", "app_web"],
  ["pull_policy: always\n    ipc: private\n    oom_score_adj: 0", "Name", "app_web"],
  [
    "deploy: { update_config: { max_failure_ratio: 0 }, resources: { reservations: { devices: [] } } }",
    "Name",
    "app_web",
  ],
  ["develop: { watch: [] }\nnetworks: { idle: , default: { driver: bridge } }", "Name", "app_web"],
  ["group_add: [mail, 44]", "Container.Command.GroupAdd", ["mail", "44"]],
  ["networks: []", "Container.Networks", [{ Network: "app_default", Aliases: ["web"] }]],
  ["networks: { default: { aliases: [www] } }", "Container.Networks.0.Aliases", ["web", "www"]],
  ["networks: [far]\nnetworks: { far: { external: true } }", "Container.Networks.0.Network", "far"],
  ["networks: [own]\nnetworks: { own: { external: { name: host } } }", "Container.NetworkMode", "host"],
  ["networks: { default: { ipv4_address: 10.0.0.5 } }", "Container.Networks.0.IPv4Address", "10.0.0.5"],
  ['networks: { default: { ipv6_address: "fd00::5" } }', "Container.Networks.0.IPv6Address", "fd00::5"],
  ["x-weft-balance: local", "Balance", "local"],
  ["x-weft-vip: 10.0.0.80", "FixedVIPs", ["10.0.0.80"]],
  ["network_mode: none", "Container.NetworkMode", "none"],
  [
    `command: sh -c 'a "b"' "c\\"d" e\\ f ""`,
    "Container.Command.Args",
    ["sh", "-c", 'a "b"', 'c"d', "e f", ""],
  ],
  ["entrypoint: [sleep, 1]", "Container.Command.Entrypoint", ["sleep", "1"]],
  [
    "environment: { B: 1.10, A: true, SET: , UNSET: }",
    "Container.Command.Env",
    ["A=true", "B=1.10", "SET=3"],
  ],
  ["environment: [A=b=c, SET]", "Container.Command.Env", ["A=b=c", "SET=3"]],
  ["user: $SET ${SET}x $$SET 5$", "Container.Command.User", "3 3x $SET 5$"],
  ["user: ${EMPTY:-a},${EMPTY-b},${UNSET-${SET}},${SET:+c},${EMPTY:+d}", "Container.Command.User", "a,,3,c,"],
  ["ports: [8080:80, 80/udp]", "Ports", [port, { ...port, Published: 0, Protocol: "udp" }]],
  ["ports: [{ published: '8080', target: 80, mode: host }]", "Ports", [{ ...port, Mode: "host" }]],
  [
    "volumes: [/srv/a:/b:ro]",
    "Container.Command.Mounts",
    [{ Type: "bind", Source: "/srv/a", Target: "/b", ReadOnly: true }],
  ],
  ["volumes: [data:/b]\nvolumes: { data: }", "Container.Command.Mounts.0.Source", "app_data"],
  [
    "volumes: [/b]",
    "Container.Command.Mounts.0",
    { Type: "volume", Source: "", Target: "/b", ReadOnly: false },
  ],
  [
    "volumes: [{ type: tmpfs, target: /b, tmpfs: { size: 1k } }]",
    "Container.Command.Mounts.0.Options",
    ["size=1024"],
  ],
  ["healthcheck: { test: a b, interval: 1m30s }", "Health", { Args: ["/bin/sh", "-c", "a b"], Interval: 90 }],
  ["healthcheck: { test: [CMD, a], retries: 2 }", "Health", { Args: ["a"], Retries: 2 }],
  ["healthcheck: { retries: 1 }", "Health", { Retries: 1 }],
  ["healthcheck: { disable: true }", "Health", { Args: [] }],
  ["extra_hosts: [a:10.0.0.1, b=::1]", "Container.ExtraHosts", ["a:10.0.0.1", "b:::1"]],
  [
    "ulimits: { nofile: { soft: 1, hard: 2 } }",
    "Container.Command.Ulimits",
    [{ Name: "nofile", Soft: 1, Hard: 2 }],
  ],
  ["volumes: [/var/lib/db/]", "Container.Command.Mounts.0.Target", "/var/lib/db"],
  ["x-weft-allow-multiple-writers: true", "AllowMultipleWriters", true],
  ["deploy: { replicas: $SET }", "Replicas", 3],
  ["deploy: { mode: global }", "Mode", "global"],
  ["deploy: { endpoint_mode: dnsrr }", "EndpointMode", "dnsrr"],
  ["deploy: { resources: { limits: { cpus: '0.5' } } }", "Container.Command.NanoCpus", 5e8],
  ["deploy: { resources: { limits: { memory: 50M } } }", "Container.Command.Memory", 50 * 2 ** 20],
  ["deploy: { restart_policy: { condition: none, delay: 0s } }", "Restart", { Condition: "none", Delay: 0 }],
  [
    "deploy: { x-a: &a { delay: 1s, monitor: 2s }, update_config: { delay: 3s, <<: [*a] } }",
    "Update",
    { Delay: 3, Monitor: 2 },
  ],
];
for (const [line, field, value] of translations)
  test(`${JSON.stringify(line)} sets ${field}`, async () => {
    const { spec, errors, warnings } = await read(withLine(line));
    assert.deepEqual([...errors, ...warnings], []);
    assert.deepEqual(sent(spec.Services[0], field), value);
  });

const diagnostics = {
  warnings: [
    [
      "\nnetworks: { default: { driver: bridge, driver_opts: { a: b } } }",
      "5: networks.default.driver_opts: key ignored",
    ],
  ],
  errors: [
    ["secrets: [key]", "4: services.web.secrets: undefined secret key"],
    ["x-a: &a { imgae: box }\n    <<: *a", "4: services.web.imgae: unsupported key"],
    [
      "ports:\n    - target: 80\n      host_ip: 127.0.0",
      "6: services.web.ports.host_ip: Invalid host address",
    ],
    ["ports: [127.0.0:80:80]", "4: services.web.ports: Invalid host address"],
    ["ports: [80:http]", "4: services.web.ports: Expected"],
    ["deploy: { replicas: -1 }", '4: services.web.deploy.replicas: "-1" must be a non-negative integer'],
    ["deploy: { replicas: 1000000 }", "2: services.web: Replicas: a service can have at most"],
    ["deploy: 3", "4: services.web.deploy: must be a mapping"],
    ["user: [a]", "4: services.web.user: must be a single value"],
    ["user: ${SET", "4: services.web.user: variable is missing a closing brace"],
    ["command: echo 'a", "4: services.web.command: unterminated quote"],
    ["networks: [far]", "4: services.web.networks: undefined network far"],
    ["volumes: [data:/b]", "4: services.web.volumes: undefined volume data"],
    ["env_file: /none/such", "4: services.web.env_file: cannot read /none/such: no such file or directory"],
    [
      "\n  other:",
      "5: services.other: image is required. To run a binary installed on the nodes, set x-weft-rootfs",
    ],
    ["\n  other: { build: { privileged: true } }", "5: services.other.build.privileged: unsupported key"],
    [
      "\nnetworks: { default: { driver: macvlan } }",
      "5: networks.default.driver: stacks can only create overlay networks. Run weft network create --scope swarm first",
    ],
    [
      "\nnetworks: { default: { ipam: { driver: company } } }",
      "5: networks.default.ipam.driver: stacks cannot create networks that use an IPAM plugin. Run weft network create --ipam-driver first",
    ],
    ["image: twice", "4: invalid YAML"],
    ["user: *none", "4: invalid YAML"],
    ["deploy: &a { <<: *a }", "4: invalid YAML"],
  ],
} as const;
for (const level of ["warnings", "errors"] as const)
  for (const [line, start] of diagnostics[level])
    test(`reports ${JSON.stringify(line)} under ${level}`, async () => {
      const result = await read(withLine(line));
      const all = [...result.errors, ...result.warnings];
      assert.ok(all.length === 1 && result[level][0]?.startsWith(`stdin:${start}`), all.join("\n"));
    });

const reserving = (request: string) => `deploy: { resources: { reservations: { ${request} } } }`;
for (const line of [
  "gpus: all",
  "gpus: [{ driver: other, count: 1 }]",
  "runtime: nvidia",
  "devices: [/dev/fuse, nvidia.com/gpu=all]",
  "devices: [{ source: amd.com/gpu=0, target: amd.com/gpu=0 }]",
  reserving("devices: [{ count: 1, capabilities: [gpu] }]"),
  reserving("devices: [{ driver: nvidia, capabilities: [compute] }]"),
  reserving("devices: [{ driver: cdi, device_ids: [intel.com/gpu=0] }]"),
  reserving("generic_resources: [{ discrete_resource_spec: { kind: NVIDIA-GPU, value: 1 } }]"),
])
  test(`rejects the GPU request ${line}, unless its profile is disabled`, async () => {
    const { errors, warnings } = await read(withLine(line));
    assert.match(
      [...errors, ...warnings].join("\n"),
      /^stdin:4: services.web.\S+: GPUs are not supported.*$/,
    );
    const disabled = await read(withLine(`\n  llm: { image: box, profiles: [gpu], ${line} }`));
    assert.deepEqual([...disabled.errors, ...disabled.warnings], []);
  });

test("rejects an empty Compose file so that --prune can't remove everything by accident", async () => {
  assert.deepEqual((await read("")).errors, ["stdin:1: top level: no services defined"]);
});

test("doesn't create networks marked external", async () => {
  const own =
    "{ internal: true, driver_opts: { encrypted: '' }, ipam: { config: [{ subnet: 10.9.0.0/24 }] } }";
  const { spec } = await read(
    withLine(`networks: [own, far]\nnetworks: { own: ${own}, far: { external: true } }`),
  );
  assert.deepEqual(sent(spec, "Networks"), [
    {
      Name: "app_own",
      Internal: true,
      Options: { encrypted: "" },
      IPAM: { Config: [{ Subnet: "10.9.0.0/24" }] },
    },
  ]);
});

test("variables under environment override variables from env_file", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-compose-"));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "web.env"), "# comment\nA=file\n\nB=file\n");
  writeFileSync(join(dir, "compose.yaml"), withLine("environment: [B=own]\n    env_file: web.env"));
  const { spec } = await readComposeFiles("app", { composeFile: [join(dir, "compose.yaml")] }, environment());
  assert.deepEqual(sent(spec.Services[0], "Container.Command.Env"), ["A=file", "B=own"]);
});
