import assert from "node:assert/strict";
import { test } from "node:test";
import { findingText, ServiceSpec } from "../../../src/api/index.ts";
import { proxyPortWarnings } from "../../../src/services/manager/proxy-warnings.ts";
import { serviceWarnings } from "../../../src/services/manager/service-warnings.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { front, ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { taskRecord } from "../agent/agent-fixture.ts";

const socket = { Type: "bind", Source: "/run/weft/discovery/docker.sock", Target: "/var/run/docker.sock" };
const router = { "traefik.http.routers.web.rule": "Host(`a`)" };
const withPort = { ...router, "traefik.http.services.web.loadbalancer.server.port": "80" };
const on = (Network: string) => (Network === "host" ? { NetworkMode: "host" } : { Networks: [{ Network }] });

const traefik = (command: object, network = "front") => ({
  Name: "traefik",
  Container: { Command: { Image: "traefik:v3", Mounts: [socket], ...command }, ...on(network) },
});
const docker = { Args: ["--providers.docker=true"] };
const swarm = { Args: ["--providers.swarm.network=front"] };
const web = (network: string, containerLabels: object = router, Labels = {}) => ({
  Name: "web",
  Labels,
  Container: { Command: { Image: "web" }, Labels: containerLabels, ...on(network) },
});
const optIn = { Args: ["--providers.docker.exposedByDefault=false"] };
const copy = (labels: object) => ({ ...web("front", labels), Name: "copy" });
const using = (names: string) => ({ ...router, "traefik.http.routers.web.middlewares": names });
const apart =
  /^service web has Traefik labels, but shares no network with traefik\. Add web to network front$/;

/** Each case has the warnings of its last service. */
const cases: Readonly<Record<string, readonly [RegExp, ...object[]]>> = {
  "a backend on the proxy's network": [/^$/, traefik(docker), web("front")],
  "a backend without a proxy": [/^$/, web("back")],
  "a backend on another network": [apart, traefik(docker), web("back")],
  "a proxy that is deployed after its backend": [apart, web("back"), traefik(docker)],
  "a proxy that is configured in a file": [apart, traefik({}), web("back")],
  "a backend that opts out": [/^$/, traefik(docker), web("back", { "traefik.enable": "false" })],
  "a backend that another proxy reaches": [
    /^$/,
    traefik(docker),
    { ...traefik(docker, "back"), Name: "other" },
    web("back"),
  ],
  "a client that isn't Traefik": [/^$/, traefik({ Image: "prometheus" }), web("back")],
  "a proxy on the host's network": [/weft network expose front/, traefik(docker, "host"), web("front")],
  "container labels for the Swarm provider": [/under deploy\.labels/, traefik(swarm), web("front")],
  "Traefik 2 in Swarm mode": [
    /under deploy\.labels/,
    traefik({ Env: ["TRAEFIK_PROVIDERS_DOCKER_SWARMMODE=true"] }),
    web("front"),
  ],
  "the Swarm provider without a port": [/needs a port/, traefik(swarm), web("front", {}, router)],
  "the Swarm provider with a port": [/^$/, traefik(swarm), web("front", {}, withPort)],
  "a backend whose own stack has a proxy": [
    /no network with own\. Run weft network expose back/,
    traefik(docker),
    { ...traefik(docker, "host"), Name: "own", Labels: { "weft.stack": "a" } },
    web("back", router, { "weft.stack": "a" }),
  ],
  "a backend that hasn't opted in": [/Add the label traefik\.enable=true/, traefik(optIn), web("front")],
  "a backend that has opted in": [
    /^$/,
    traefik(optIn),
    web("front", { ...router, "traefik.enable": "true" }),
  ],
  "an undefined middleware": [
    /middleware auht, which no/,
    traefik(docker),
    web("front", using("auht@docker")),
  ],
  "middlewares from another service and a file": [
    /^$/,
    traefik(docker),
    copy({ "traefik.http.middlewares.Auth.basicAuth.users": "" }),
    web("front", using("Auth, limit@file")),
  ],
  "Traefik without a socket": [/has no Docker socket/, traefik({ ...docker, Mounts: [] })],
  "a socket proxy": [
    /sees only the networks of relay.*remove its providers\.docker\.endpoint/,
    { ...traefik({ Image: "relay" }), Name: "relay" },
    traefik({ Mounts: [], Args: ["--providers.docker.endpoint=tcp://relay:2375"] }),
  ],
};

for (const [name, [expected, ...specs]] of Object.entries(cases))
  test(`checks ${name}`, async () => {
    const { cluster, manager } = await ServiceFixture.create(1);
    await cluster.during(manager.createNetwork({ ...front, name: "back" }));
    // A router that no proxy can use is refused, unless it was there first.
    const isProxy = (spec) => Number(spec.Container.Command.Image === "traefik:v3");
    const services = new Map();
    for (const spec of specs.toSorted((a, b) => isProxy(a) - isProxy(b)))
      services.set(
        spec,
        await cluster.during(Services.of(manager).create(ServiceSpec.parse({ ...spec, Replicas: 0 }))),
      );
    assert.match(serviceWarnings(manager.store, services.get(specs.at(-1))).join("\n"), expected);
  });

test("warns if Traefik has no port for a task, or the wrong one", () => {
  const dashboard = { ...withPort, "traefik.http.routers.web.service": "api@internal" };
  for (const [labels, image, open, expected] of [
    [router, [8000, 9000], [8000], /^$/],
    [router, [8000], [], /^$/],
    [router, [], [8000], /exposes no port/],
    [
      router,
      [8000],
      [3000],
      /listens on 3000, but Traefik connects to port 8000\. .*add the label \S+=3000$/,
    ],
    [withPort, [8000], [80], /^$/],
    [withPort, [8000], [8000], /connects to port 80\. .*correct its port label/],
    [dashboard, [], [8080], /^$/],
    [{}, [], [8000], /^$/],
  ] as const) {
    const task = taskRecord({ status: { listeners: { checked: "", closed: [], image, open } } });
    const spec = ServiceSpec.parse(web("front", {}, labels));
    const service = {
      id: task.service,
      created: 0,
      updated: 0,
      version: 1,
      taskVersion: task.spec.version,
      spec,
    };
    assert.match(proxyPortWarnings(service, [task]).map(findingText).join(), expected);
  }
});
