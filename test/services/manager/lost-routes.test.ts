import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { worldOf } from "./service-world.ts";

const socket = { Type: "bind", Source: "/run/weft/discovery/docker.sock", Target: "/var/run/docker.sock" };
const on = (Network) => (Network === "host" ? { NetworkMode: "host" } : { Networks: [{ Network }] });
const traefik = (Args = [], network = "public", Labels = {}) =>
  ServiceSpec.parse({
    Name: "door_traefik",
    Container: { Command: { Image: "traefik", Args, Mounts: [socket] }, Labels, ...on(network) },
  });
const web = (Labels, network = "public") =>
  ServiceSpec.parse({
    Name: "shop_web",
    Container: { Command: { Args: ["httpd"] }, Labels, ...on(network) },
  });

const router = { "traefik.http.routers.web.rule": "Host(`a`)" };
const usesAuth = { ...router, "traefik.http.routers.web.middlewares": "auth" };
const definesAuth = { "traefik.http.middlewares.auth.basicAuth.users": "a:b" };
const optIn = ["--providers.docker.exposedByDefault=false"];
const docker = ["--providers.docker"];
const oldRouter = { "traefik.http.routers.old.rule": "Host(`a`)" };
const sendsTo = (name) => ({ ...router, "traefik.http.routers.web.service": name });
const withoutSocket = traefik(docker);
withoutSocket.Container.Command.Mounts = [];

/** The last deploy of each case is refused with the message, or accepted if there is none. */
const cases = {
  "a misspelled middleware": [/middleware auth, which no service/, traefik(), web(router), web(usesAuth)],
  "leaving the proxy's network": [/shares no network/, traefik(), web(router), web(router, "other")],
  "a misspelled service": [/Traefik service wbe, which no/, traefik(), web(router), web(sendsTo("wbe"))],
  "a renamed router with a mistake": [/middleware auth/, traefik(), web(oldRouter), web(usesAuth)],
  "a new router that the proxy ignores": [/traefik.enable=true/, traefik(optIn), web(router)],
  "a proxy that loses its socket": [/no Docker socket/, traefik(docker), web(router), withoutSocket],
  "a default service name": [undefined, traefik(), web(router), web(sendsTo("web-shop"))],
  "a new router on a network that the proxy joins later": [undefined, traefik(), web(router, "other")],
  "a dashboard whose middleware comes later": [undefined, traefik([], "public", usesAuth)],
  "a proxy that leaves a network": [/shares no network/, traefik(), web(router), traefik([], "other")],
  "a proxy that starts to need a label": [/traefik.enable=true/, traefik(), web(router), traefik(optIn)],
  "a proxy that changes providers": [/deploy.labels/, traefik(), web(router), traefik(["--providers.swarm"])],
  "dropping a middleware that another stack uses": [
    /^service shop_web: .*middleware auth/,
    traefik([], "public", definesAuth),
    web(usesAuth),
    traefik(),
  ],
  "opting out": [undefined, traefik(), web(router), web({ ...router, "traefik.enable": "false" }, "other")],
  "removing the labels": [undefined, traefik(), web(router), web({}, "other")],
  "labels without a router": [undefined, traefik(optIn), web({ "traefik.docker.network": "public" })],
  "a first proxy that doesn't reach a service": [undefined, web(router, "other"), traefik()],
  "a service that was unreachable already": [
    undefined,
    web(router, "other"),
    traefik(),
    web(usesAuth, "other"),
  ],
  "a network that has yet to be exposed": [undefined, traefik([], "host"), web(router)],
};

for (const [name, [message, ...specs]] of Object.entries(cases))
  test(`${message ? "refuses" : "accepts"} ${name}`, async () => {
    const world = await worldOf(1);
    const networks = ["public", "other"].map((name) => ({
      ...{ name, ipv6: false, internal: false },
      ...{ subnets: [], options: {}, labels: {} },
    }));
    await world.services.deploy({ name: "nets", services: [], networks, prune: false });
    const deploy = async (spec) => {
      await world.services.deploy({
        name: spec.Name.split("_")[0],
        services: [spec],
        networks: [],
        prune: false,
      });
      await world.run(10_000);
    };
    for (const spec of specs.slice(0, -1)) await deploy(spec);
    const last = deploy(specs.at(-1));
    await (message
      ? assert.rejects(last, { code: "TRAEFIK_UNROUTABLE", message })
      : assert.doesNotReject(last));
  });

test("removes a stack while a service outside any stack defines a middleware", async () => {
  const world = await worldOf(1);
  const networks = [{ name: "public", ipv6: false, internal: false, subnets: [], options: {}, labels: {} }];
  await world.services.deploy({ name: "door", services: [traefik()], networks, prune: false });
  await world.services.create({ ...web(definesAuth), Name: "auth" });
  await world.services.deploy({ name: "shop", services: [web(usesAuth)], networks: [], prune: false });
  await world.services.deploy({ name: "shop", services: [], networks: [], prune: true });
  assert.deepEqual(
    world.services
      .all()
      .map(({ spec }) => spec.Name)
      .sort(),
    ["auth", "door_traefik"],
  );
});
