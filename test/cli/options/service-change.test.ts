import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { changedSpec } from "../../../src/cli/options/service-change.ts";
import { publishedPorts, type ServiceValues } from "../../../src/cli/options/service-options.ts";

test("--publish takes Docker's two forms", () => {
  for (const [text, expected] of [
    ["80", "0 80 tcp ingress"],
    ["8080:80/udp", "8080 80 udp ingress"],
    ["1-2:11-12", "1 11 tcp ingress,2 12 tcp ingress"],
    ["target=80,published=81,mode=host,protocol=sctp", "81 80 sctp host"],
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
    "127.0.0.1:80:80",
    "80/icmp",
    "1-3:1-2",
    "published=80",
    "target=80,mode=x",
    "target=80,x=y",
  ])
    assert.throws(() => publishedPorts(text), /should/, text);
});

const former = ServiceSpec.parse({
  Name: "web",
  Ports: publishedPorts("80-81:80-81"),
  Sandbox: { Networks: [{ Network: "a" }], Command: { Args: ["httpd"], Env: ["A=1", "B=2", "C=3"] } },
});
const changed = (given: ServiceValues) =>
  ServiceSpec.parse(JSON.parse(JSON.stringify(changedSpec(former, [], given))));

test("an update keeps what it does not name", () => {
  assert.deepEqual(changed({}), former);
  const { Sandbox, Ports } = changed({
    Env: ["A=9"],
    RemovedEnv: ["C"],
    RemovedPorts: ["80"],
    Networks: [{ Network: "b" }],
  });
  assert.deepEqual(Sandbox.Command.Env, ["B=2", "A=9"]);
  assert.deepEqual(Sandbox.Networks, [{ Network: "a" }, { Network: "b" }]);
  assert.deepEqual(Ports, publishedPorts("81:81"));
});

test("options without an effect are refused", () => {
  assert.throws(() => changed({ RemovedEnv: ["D"] }), /has no variable D/);
  assert.throws(() => changed({ Image: "nginx", Rootfs: "/" }), /either --image or --rootfs/);
});
