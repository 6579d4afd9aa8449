import assert from "node:assert/strict";
import { call } from "../daemon/docker/plugin-call.ts";
import { until } from "../e2e/until.ts";
import type { TestLab } from "../lab/test-lab.ts";
import { needsKernel } from "../needs-kernel.ts";
import { dockerCompose } from "../peers/conda.ts";
import { addDocker, addPodman, killDocker, removeDocker, shell, startDocker } from "./engines.ts";
import { clusterTests, type TestNode } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

/** Waits until a container of Docker gets a page from `http://web/`. */
const fetched = (lab: TestLab, node: TestNode, container: string) =>
  until(`${container} gets the page`, async () =>
    /^root:/.test(await shell(lab, node, `docker exec ${container} wget -qO- http://web/passwd || true`)),
  );

clusterTest(
  "containers of Docker and of weft find each other on an overlay network",
  async ({ lab, nodes }) => {
    const [one, two, three] = nodes;
    for (const node of [one, two]) await addDocker(lab, node);
    await one.ok("network", "create", "-d", "overlay", "app");
    await until("node2's Docker knows the network", async () =>
      (await shell(lab, two, "docker network ls --format '{{.Name}}'")).split("\n").includes("app"),
    );
    const run = "docker run --detach --network app --restart always";
    await shell(lab, one, `${run} --name web --network-alias www --publish 8080:80 box httpd -f -h /etc`);
    await shell(lab, two, `${run} --name client box sleep 100000`);
    await fetched(lab, two, "client");
    const page = await shell(lab, three, "weft run --rm --network app busybox wget -qO- http://www/passwd");
    assert.match(page, /^root:/);
    assert.match(await three.exec("busybox", "wget", "-qO-", `http://${one.ipv4}:8080/passwd`), /^root:/);

    // The Engine starts its containers again, without having said that they had ended.
    await shell(lab, one, killDocker);
    await shell(lab, one, startDocker);
    await fetched(lab, two, "client");
    // Docker stops a container while weft is away.
    await lab.ok("kill", two.name);
    await shell(lab, two, "docker rm --force client &");
    await lab.ok("start", two.name);
    await until("node2 has no sandbox", async () => (await two.ok("ps", "-aq")) === "");
    for (const node of [one, two]) await removeDocker(lab, node);
    for (const node of [one, two]) assert.deepEqual(await node.client.drift(), []);
  },
);

clusterTest("networks of Docker are networks of weft", async ({ lab, nodes: [one] }) => {
  await addDocker(lab, one);
  const create = "docker network create --driver weft --ipam-driver weft";
  await shell(lab, one, `${create} --subnet 10.66.0.0/24 mine && ${create} --internal inner`);
  await until("weft has both", async () => (await one.ok("network", "ls")).split(/\s+/).includes("inner"));
  assert.equal((await one.client.network("inner")).Internal, true);
  await shell(lab, one, "docker run --detach --name web --network mine --ip 10.66.0.9 box httpd -f -h /etc");
  await shell(lab, one, "docker run --detach --name client --network inner box sleep 100000");
  await shell(lab, one, "docker network connect mine client");
  await fetched(lab, one, "client");
  assert.equal((await one.client.sandbox("web")).Networks.mine?.IPAddress, "10.66.0.9");
  await assert.rejects(shell(lab, one, `${create} --subnet 10.66.0.0/24 again`), /overlap/i);

  // Prune removes weft's networks from Docker's list, but not from weft. Stopped containers can start again.
  await one.ok("network", "create", "own");
  await until("Docker knows it", async () => (await shell(lab, one, "docker network ls")).includes(" own "));
  await shell(
    lab,
    one,
    "docker create --name later --network own box sleep 100000 && docker network prune --force",
  );
  await until("it is there again", async () =>
    (await shell(lab, one, "docker network ls")).includes(" own "),
  );
  await until("the container starts", () =>
    shell(lab, one, "docker start later").then(
      () => true,
      () => false,
    ),
  );
  await shell(lab, one, "docker rm --force web client later && docker network rm mine inner");
  await removeDocker(lab, one);
  await one.ok("network", "rm", "own");
  assert.deepEqual((await one.client.networks()).map(({ Name }) => Name).sort(), ["bridge", "host", "none"]);
});

/** Creates a bridge network of weft, and waits until Docker knows it. Returns weft's id. */
async function createNetwork(lab: TestLab, node: TestNode, name: string, subnet: string): Promise<string> {
  const id = await node.ok("network", "create", "--subnet", subnet, name);
  await until(`Docker knows ${name}`, async () =>
    (await shell(lab, node, "docker network ls")).includes(` ${name} `),
  );
  return id;
}

clusterTest(
  "containers keep their aliases and addresses, although Docker refuses one network and prunes another",
  async ({ lab, nodes: [one] }) => {
    await addDocker(lab, one);
    await shell(lab, one, "docker network create --label kept alike");
    await one.ok("network", "create", "alike");
    await lab.ok("kill", one.name);
    await lab.ok("start", one.name);
    await createNetwork(lab, one, "front", "10.67.0.0/24");
    await createNetwork(lab, one, "back", "10.68.0.0/24");
    const isFound = (network: string, alias: string, address: string) =>
      until(`${alias} is ${address}`, async () =>
        (
          await shell(lab, one, `weft run --rm --network ${network} busybox nslookup ${alias}. || true`)
        ).includes(address),
      );
    await shell(
      lab,
      one,
      "docker run --detach --name web --network front --network-alias www --ip 10.67.0.9 box sleep 100000",
    );
    await isFound("front", "www", "10.67.0.9");
    await shell(lab, one, "docker network connect --alias shop --ip 10.68.0.9 back web");
    await isFound("back", "shop", "10.68.0.9");
    await shell(lab, one, "docker network disconnect back web");
    assert.deepEqual(Object.keys((await one.client.sandbox("web")).Networks), ["front"]);

    const networkId = () =>
      shell(
        lab,
        one,
        "docker inspect --format '{{range .NetworkSettings.Networks}}id {{.NetworkID}}{{end}}' web",
      );
    const pruned = await networkId();
    await shell(lab, one, "docker stop --time 0 web && docker network prune --force --filter 'label!=kept'");
    await until(
      "weft has connected the container again",
      async () => !["", pruned].includes(await networkId()),
    );
    await shell(lab, one, "docker start web");
    await isFound("front", "www", "10.67.0.9");
    await one.ok("network", "rm", "alike");
    await shell(lab, one, "docker network rm alike");
    await removeDocker(lab, one);
    await one.ok("network", "rm", "front", "back");
  },
);

clusterTest(
  "an address becomes free if Docker dies after it has asked for it",
  async ({ lab, nodes: [one] }) => {
    await addDocker(lab, one);
    const id = await createNetwork(lab, one, "front", "10.67.0.0/24");
    const request = JSON.stringify({ PoolID: `${id} 10.67.0.0/24 `, Address: "10.67.0.9", Options: {} });
    const answer = await call(
      `/proc/${one.pid}/root/run/docker/plugins/weft.sock`,
      "IpamDriver.RequestAddress",
      request,
    );
    assert.deepEqual(answer, { Address: "10.67.0.9/24", Data: {} });
    await shell(lab, one, killDocker);
    await shell(lab, one, startDocker);
    await until(
      "the network is empty",
      async () => Object.keys((await one.client.network("front")).Containers).length === 0,
    );
    await shell(lab, one, "docker run --detach --network front --ip 10.67.0.9 box sleep 100000");
    await removeDocker(lab, one);
    await one.ok("network", "rm", "front");
  },
);

clusterTest("Docker, Podman and weft share a network on three hosts", async ({ lab, nodes }) => {
  const [one, two, three] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  await addDocker(lab, one);
  await addPodman(lab, two);
  await shell(lab, one, "docker run -d --name web --network app box httpd -f -h /etc");
  const fetch = "wget -qO- http://web/passwd";
  await until("Podman's container gets the page", async () =>
    /^root:/.test(await shell(lab, two, `podman run --rm --network app box ${fetch} || true`)),
  );
  assert.match(await shell(lab, three, `weft run --rm --network app busybox ${fetch}`), /^root:/);
  await removeDocker(lab, one);
});

/** Two networks, one of them without a way out, and a third one that the user has created with weft. */
const composeFile = `
services:
  web:
    image: box
    command: httpd -f -h /etc
    ports: ["8080:80"]
    networks: { front: { aliases: [www] }, app: }
  shop:
    image: box
    command: sleep 100000
    networks: [front, back]
  db:
    image: box
    command: httpd -f -h /etc
    networks: { back: { ipv4_address: 10.77.0.10, aliases: [database] } }
  cache:
    image: box
    command: sleep 100000
    networks: [back]
  worker:
    image: box
    command: sleep 100000
    networks: [back]
networks:
  app: { external: true }
  front: { driver: weft, ipam: { driver: weft } }
  back: { driver: weft, internal: true, ipam: { driver: weft, config: [{ subnet: 10.77.0.0/24 }] } }
`;

clusterTest("Compose runs a stack on weft's networks", async ({ lab, nodes: [one, two] }) => {
  await addDocker(lab, one);
  await one.ok("network", "create", "-d", "overlay", "app");
  await until("Docker knows it", async () => (await shell(lab, one, "docker network ls")).includes(" app "));
  const compose = `cd /var/lib/stack && '${dockerCompose()}'`;
  await shell(
    lab,
    one,
    `mkdir /var/lib/stack && cat > /var/lib/stack/compose.yaml << 'END'${composeFile}END`,
  );
  await shell(lab, one, `${compose} up --detach`);
  const exec = (service: string, command: string) =>
    shell(lab, one, `docker exec stack-${service}-1 ${command} 2>&1 || true`);
  const get = (service: string, host: string) => exec(service, `wget -qO- http://${host}/passwd`);
  // Docker tells a container's aliases only after its start.
  const reached = (service: string, host: string) =>
    until(`${service} reaches ${host}`, async () => /^root:/.test(await get(service, host)));
  await reached("shop", "www");
  for (const name of ["db", "database", "10.77.0.10"]) await reached("worker", name);
  assert.match(await get("cache", "web"), /bad address/); // they share no network
  assert.match(await exec("cache", "ping -c 1 198.18.0.254"), /unreachable/); // `back` has no way out
  assert.match(await two.exec("busybox", "wget", "-qO-", `http://${one.ipv4}:8080/passwd`), /^root:/);
  const fetch = ["busybox", "wget", "-qO-", "http://web/passwd"];
  assert.match(await lab.ok("exec", two.name, "weft", "run", "--rm", "--network", "app", ...fetch), /^root:/);

  await shell(lab, one, `${compose} down`);
  assert.deepEqual((await one.client.networks()).map(({ Name }) => Name).sort(), [
    "app",
    "bridge",
    "host",
    "none",
  ]);
  await removeDocker(lab, one);
});

/** Starts and removes containers of Docker, one after the other, also while weft does not answer. */
const comeAndGo = `
for i in $(seq 50); do
  timeout 180 sh -c 'until docker version; do sleep 0.1; done' || break
  docker run --detach --name c$i --network app --restart always --publish 80 box sleep 100000
  [ $((i % 2)) = 0 ] || docker rm --force c$i
done > /dev/null 2>&1; true`;

clusterTest(
  "Docker and weft agree after both were killed, and after a reboot, while containers came and went",
  async ({ lab, nodes }) => {
    const [one] = nodes;
    await addDocker(lab, one);
    await one.ok("network", "create", "app");
    await until("Docker knows it", async () =>
      (await shell(lab, one, "docker network ls")).includes(" app "),
    );
    const running = async () =>
      (await shell(lab, one, "docker ps --format '{{.Names}}'"))
        .split("\n")
        .filter((name) => name !== "")
        .sort();
    const connected = async () =>
      Object.values((await one.client.network("app")).Containers)
        .map(({ Name }) => Name)
        .sort();
    const faults: Readonly<Record<string, () => Promise<unknown>>> = {
      "Docker died": async () => {
        await shell(lab, one, killDocker);
        await shell(lab, one, startDocker);
      },
      "weft died": async () => {
        await lab.ok("kill", one.name);
        await lab.ok("start", one.name);
      },
      "both died": async () => {
        await lab.ok("kill", one.name);
        await shell(lab, one, killDocker);
        await lab.ok("start", one.name);
        await shell(lab, one, startDocker);
      },
      "a reboot": async () => {
        await lab.ok("reboot", one.name);
        await shell(lab, one, startDocker);
      },
    };
    // weft reserves each published port by a socket.
    const traces = async () =>
      [await one.exec("ip", "-brief", "link", "show", "type", "veth"), await one.exec("ss", "-Hltn")]
        .map((lines) => lines.split("\n").length)
        .join(" links, ");
    const before = await traces();
    let views = "";
    for (const [fault, happens] of Object.entries(faults)) {
      await shell(
        lab,
        one,
        "docker run --detach --name web --network app --restart always box httpd -f -h /etc",
      );
      const loop = shell(lab, one, comeAndGo).catch(() => {}); // a reboot ends the loop
      await until("some containers run", async () => (await connected()).length > 2);
      await happens();
      await loop;
      await until(
        `both know the same after ${fault}`,
        async () => {
          const [docker, weft] = [(await running()).join(), (await connected()).join()];
          views = `Docker: ${docker}; weft: ${weft}`;
          return docker !== "" && docker === weft;
        },
        () => views,
      );
      await fetched(lab, one, "web");
      await shell(lab, one, "docker ps --all --quiet | xargs -r docker rm --force");
      await until("weft has no container", async () => (await connected()).length === 0);
      await until("no link and no port is left", async () => (await traces()) === before);
    }
    assert.deepEqual(await one.client.drift(), []);
    await removeDocker(lab, one);
  },
);
