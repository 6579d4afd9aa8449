import assert from "node:assert/strict";
import { test } from "node:test";
import { Mount, ServiceSpec } from "../../../src/api/index.ts";
import { publishedPorts } from "../../../src/cli/options/service-options.ts";
import { shellSplit } from "../../../src/cli/options/shell-words.ts";
import { sampleWebService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const previous = ServiceSpec.parse({
  Name: "web",
  Constraints: ["node.role == worker"],
  Ports: ["8080:80", "53:53/udp", "81:82", "82:83"].flatMap(publishedPorts),
  Container: {
    Labels: { a: "1" },
    Networks: [{ Network: "a" }],
    Dns: ["192.0.2.53"],
    DnsSearch: ["a.test"],
    DnsOptions: ["ndots:1"],
    ExtraHosts: ["db:192.0.2.1", "db:2001:db8::1"],
    Sysctls: { "net.a": "1" },
    Command: {
      Image: "nginx",
      Args: ["serve"],
      Env: ["A=1"],
      Init: true,
      Tty: true,
      NanoCpus: 1e9,
      CapAdd: ["SYS_TIME", "SYS_NICE"],
      Ulimits: [{ Name: "nofile", Soft: 1, Hard: 1 }],
    },
  },
});

/** Runs `weft service update` with the options in `line`. Returns the new spec, or stderr on error. */
async function updated(line: string): Promise<ServiceSpec | string> {
  let spec = previous;
  const { stderr } = await weft(["service", "update", "-d", ...(shellSplit(line) ?? []), "web"], {
    service: {
      service: async () => ({ ...sampleWebService, Spec: previous }),
      updateService: async (_name, { Registries: _, ...changed }) => {
        spec = changed;
        return { Id: sampleWebService.Id, Version: sampleWebService.Version, Warnings: [] };
      },
    },
  });
  return stderr === "" ? spec : stderr;
}

/** Returns the fields of `after` that differ from `before`, flattening the nested container spec. */
function changes(before: object, after: object): Record<string, unknown> {
  const earlier = new Map(Object.entries(before));
  const changed = Object.entries(after).flatMap(([key, value]) => {
    if (JSON.stringify(value) === JSON.stringify(earlier.get(key))) return [];
    const isNested = ["Container", "Command"].includes(key);
    return isNested ? Object.entries(changes(earlier.get(key), value)) : [[key, value] as const];
  });
  return Object.fromEntries(changed);
}

const ports = (...texts: string[]) => ({ Ports: texts.flatMap(publishedPorts) });

for (const [line, expected] of [
  ["--env-add A=2 --env-add B=1", { Env: ["A=2", "B=1"] }],
  ["--env-rm A=1", { Env: [] }],
  ["--label-add x=y", { Labels: { x: "y" } }],
  ["--container-label-add b=2 --container-label-rm a", { Labels: { b: "2" } }],
  ["--constraint-add node.id==x --constraint-rm node.role==worker", { Constraints: ["node.id==x"] }],
  ["--publish-add published=90,target=91", ports("8080:80", "53:53/udp", "81:82", "82:83", "90:91")],
  ["--publish-rm 80 --publish-rm 53/udp", ports("81:82", "82:83")],
  ["--publish-rm 8080 --publish-rm 81:82 --publish-rm target=83", ports("53:53/udp")],
  ["--network-add b --network-rm a", { Networks: [{ Network: "b" }] }],
  [
    "--mount-add source=v,target=/v,ro",
    { Mounts: [Mount.parse({ Type: "volume", Source: "v", Target: "/v", ReadOnly: true })] },
  ],
  ["--dns-add 2001:db8::53", { Dns: ["192.0.2.53", "2001:db8::53"] }],
  [
    "--dns-rm 192.0.2.53 --dns-search-rm a.test --dns-option-rm ndots:1",
    { Dns: [], DnsSearch: [], DnsOptions: [] },
  ],
  [
    "--dns-search-add b.test --dns-option-add edns0",
    { DnsSearch: ["a.test", "b.test"], DnsOptions: ["ndots:1", "edns0"] },
  ],
  ["--host-add x:192.0.2.2 --host-rm db", { ExtraHosts: ["x:192.0.2.2"] }],
  ["--host-rm db:2001:db8::1", { ExtraHosts: ["db:192.0.2.1"] }],
  ["--sysctl-add net.b=2 --sysctl-rm net.a", { Sysctls: { "net.b": "2" } }],
  ["--ulimit-add nproc=5 --ulimit-rm nofile", { Ulimits: [{ Name: "nproc", Soft: 5, Hard: 5 }] }],
  ["--group-add mail --group 44", { GroupAdd: ["mail", "44"] }],
  ["--cap-add KILL --cap-drop cap_sys_time", { CapAdd: ["SYS_NICE", "KILL"], CapDrop: ["cap_sys_time"] }],
  ["--limit-memory 1M --limit-cpu 0 --limit-pids 9", { Memory: 1 << 20, NanoCpus: 0, PidsLimit: 9 }],
  ["--init=false -t=false --read-only", { Init: false, Tty: false, ReadonlyRootfs: true }],
  [`--args 'sh -c "a b"' --entrypoint 'env -i'`, { Args: ["sh", "-c", "a b"], Entrypoint: ["env", "-i"] }],
  ["--args ''", { Args: [] }],
  ["--no-healthcheck", { Health: { Args: [] } }],
  ["--image httpd --no-resolve-image", { Image: "httpd" }],
] as const)
  test(`service update ${line} changes only the specified fields`, async () => {
    const spec = await updated(line);
    assert.deepEqual(typeof spec === "string" ? spec : changes(previous, spec), expected);
  });

for (const [line, message] of [
  ["--publish-rm 82", /82 is ambiguous\. Specify 81:82\/tcp or 82:83\/tcp/],
  ["--publish-rm 53", /has no published port 53/],
  ["--host-rm cache", /has no host cache/],
  [`--args '"a'`, /Unterminated quote/],
  ["--mount-add source=/srv,target=/v", /For a host path, add type=bind/],
] as const)
  test(`rejects service update ${line}`, async () => assert.match(String(await updated(line)), message));

test("service update prints warnings from the daemon", async () => {
  const { stderr } = await weft(["service", "update", "-d", "--force", "web"], {
    service: {
      updateService: async () => ({
        Id: sampleWebService.Id,
        Version: sampleWebService.Version,
        Warnings: ["a name is taken"],
      }),
    },
  });
  assert.equal(stderr, "weft: warning: a name is taken\n");
});
