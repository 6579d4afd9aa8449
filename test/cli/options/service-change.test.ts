import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { portsText } from "../../../src/cli/commands/tasks.ts";
import { changedSpec } from "../../../src/cli/options/service-change.ts";
import { publishedPorts, type ServiceValues } from "../../../src/cli/options/service-options.ts";

test("--publish accepts Docker's short and long syntax", () => {
  for (const [text, expected] of [
    ["80", "0 80 tcp ingress"],
    ["8080:80/udp", "8080 80 udp ingress"],
    ["1-2:11-12", "1 11 tcp ingress,2 12 tcp ingress"],
    ["target=80,published=81,mode=host,protocol=sctp", "81 80 sctp host"],
    ["127.0.0.1:81:80", "127.0.0.1 81 80 tcp ingress"],
    ["[0::1]::80/udp", "::1 0 80 udp ingress"],
    ["10.0.0.0/24:1-2:1-2", "10.0.0.0/24 1 1 tcp ingress,10.0.0.0/24 2 2 tcp ingress"],
    ["0:80-81", "0 80 tcp ingress,0 81 tcp ingress"],
    ["[::]:81:80", "81 80 tcp ingress"],
    ["target=80,host-ip=eth0", "eth0 0 80 tcp ingress"],
  ] as const)
    assert.equal(
      publishedPorts(text)
        .map((port) => Object.values(port).join(" "))
        .join(),
      expected,
    );
  for (const text of [
    "",
    "0",
    "70000:80",
    "127.0.0:80:80",
    "target=80,address=eth0",
    "80/icmp",
    "1-3:1-2",
    "1-3:80",
    "published=80",
    "published=,target=80",
    "target=80,protocol=",
    "target=80,mode=x",
    "target=80,x=y",
  ])
    assert.throws(() => publishedPorts(text), /Expected|must|valid ports are|Use tcp/, text);
});

test("--publish reports ranges of different sizes the same way, whichever is larger", () => {
  for (const text of ["8080-8081:80", "8080:80-81"])
    assert.throws(() => publishedPorts(text), /Invalid ranges specified .*must be the same size/, text);
});

const previous = ServiceSpec.parse({
  Name: "web",
  Ports: publishedPorts("80-81:80-81"),
  Container: { Networks: [{ Network: "a" }], Command: { Args: ["httpd"], Env: ["A=1", "B=2", "C=3"] } },
});
const changed = (given: ServiceValues) =>
  ServiceSpec.parse(JSON.parse(JSON.stringify(changedSpec(previous, [], given))));

test("service update preserves fields that aren't specified", () => {
  assert.deepEqual(changed({}), previous);
  const { Container, Ports } = changed({
    Env: ["A=9"],
    RemovedEnv: ["C"],
    RemovedPorts: ["80"],
    Networks: [{ Network: "b" }],
  });
  assert.deepEqual(Container.Command.Env, ["B=2", "A=9"]);
  assert.deepEqual(Container.Networks, [{ Network: "a" }, { Network: "b" }]);
  assert.deepEqual(Ports, publishedPorts("81:81"));
});

test("rejects update options that would have no effect", () => {
  assert.throws(() => changed({ RemovedEnv: ["D"] }), /has no variable D/);
  assert.throws(() => changed({ Image: "nginx", Rootfs: "/" }), /--image cannot be combined with --rootfs/);
});

test("updating a port published on one host address leaves the same port on other addresses unchanged", () => {
  const bound = { ...previous, Ports: ["[::1]:80:80", "eth0:80:80", "81:81"].flatMap(publishedPorts) };
  const after = (given: ServiceValues) => portsText(ServiceSpec.parse(changedSpec(bound, [], given)).Ports);
  assert.equal(after({ RemovedPorts: ["eth0:80:80"] }), "[::1]:80->80/tcp, *:81->81/tcp");
  assert.equal(after({ RemovedPorts: ["80:80"] }), "*:81->81/tcp");
  assert.equal(
    after({ Ports: publishedPorts("eth0:80:82") }),
    "[::1]:80->80/tcp, *:81->81/tcp, eth0:80->82/tcp",
  );
  assert.throws(() => after({ RemovedPorts: ["80"] }), /Specify \[::1\]:80:80\/tcp or eth0:80:80\/tcp/);
});

test("merges placement preferences and rollback options into the existing ones", () => {
  const previous = ServiceSpec.parse({ Name: "web", SpreadOver: ["a", "b"], Rollback: { Delay: 3 } });
  const { SpreadOver, Rollback } = changedSpec(previous, [], {
    SpreadOver: ["c"],
    RemovedSpreadOver: ["a"],
    RollbackParallelism: 0,
  });
  assert.deepEqual([SpreadOver, Rollback?.Delay, Rollback?.Parallelism], [["b", "c"], 3, 0]);
});
