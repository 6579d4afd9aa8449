// Tests that start, stop and crash Docker and weft in every order.
import assert from "node:assert/strict";
import { until } from "../../until.ts";
import { addDocker, addPodman, shell, startDocker, stopDocker } from "../engines.ts";
import { type DockerFixture, type DockerTests, serve, startNameServer, wait } from "./docker-fixture.ts";

const page = (container: string, host = "web") =>
  `docker exec ${container} timeout 2 wget -qO- http://${host}/passwd`;
const restartDocker = (signal: "KILL" | "TERM", options = "") =>
  `${stopDocker(signal)}\n${startDocker(options)}`;

export const lifecycleTests: DockerTests = {
  async "Docker and weft containers reach each other by name on an overlay network"(fixture) {
    const { lab, nodes, release, sh, eventually, createNetwork } = fixture;
    const [one, two, three] = nodes;
    await addDocker(lab, two, release);
    await createNetwork("app", "-d", "overlay", "--ipv6");
    await eventually("docker network ls", / app /, two);
    const run = "docker run --detach --network app --restart always";
    await sh(
      `${run} --name web --network-alias www --hostname myhost --label tier=front --publish 8080:80 ${serve}`,
    );
    await sh(`${run} --name client ${wait}`, two);
    await eventually(page("client"), /^root:/, two);
    await eventually("docker exec client ping -6 -c 1 -W 1 web", /1 packets received/, two);
    assert.match(
      await sh("weft run --rm --network app --rootfs / busybox wget -qO- http://web/passwd"),
      /^root:/,
    );
    const shortId = await sh("docker ps --quiet");
    for (const name of ["www", "myhost", shortId])
      assert.match(
        await sh(`weft run --rm --network app --rootfs / busybox wget -qO- http://${name}/passwd`, three),
        /^root:/,
      );
    assert.match(await three.exec("busybox", "wget", "-qO-", `http://${one.ipv4}:8080/passwd`), /^root:/);
    assert.match(
      await one.ok(
        "ps",
        "--filter",
        "label=tier=front",
        "--format",
        "{{.Names}} {{.Engine}} {{.Image}} {{.Ports}}",
      ),
      /^web docker \S+ 0.0.0.0:8080->80\/tcp/,
    );
    // A container's first DNS query arrives before Docker has notified weft about the container.
    for (let i = 0; i < 5; i++)
      assert.match(await sh("docker run --rm --network app box wget -qO- http://web/passwd", two), /^root:/);

    // After a crash, dockerd restarts its containers without telling weft that they had stopped.
    await sh(restartDocker("KILL"));
    await eventually(page("client"), /^root:/, two);
    // Remove a container while weft is down.
    await lab.ok("kill", two.name);
    await sh("docker rm --force client > /dev/null 2>&1 &", two);
    await lab.ok("start", two.name);
    await until("node2 has no containers", async () => (await two.ok("ps", "-aq")) === "");
    await eventually("docker ps --all --quiet | wc -l", /^0/, two);
    assert.deepEqual(await two.client.drift(), []);
  },

  async "README example: Docker, Podman and weft share a network on three hosts"(fixture) {
    const { lab, nodes, sh, eventually, createNetwork } = fixture;
    const [, two, three] = nodes;
    await startNameServer(three);
    await sh(`echo nameserver ${three.ipv4} > /etc/resolv.conf`);
    await createNetwork("app", "-d", "overlay");
    await addPodman(lab, two);
    await sh(`docker run -d --name web --network app ${serve}`);
    const fetch = "wget -qO- http://web/passwd";
    await eventually(`podman run --rm --network app box ${fetch}`, /^root:/, two);
    assert.match(await sh(`weft run --rm --network app --rootfs / busybox ${fetch}`, three), /^root:/);
    assert.match(await sh("docker exec web nslookup -type=a www.example.com"), /192\.0\.2\.80/);
    await two.ok("engine", "rm", "podman");
  },

  async "containers resolve external names via the host's loopback DNS server, and never get NXDOMAIN while weft is down"(
    fixture,
  ) {
    const { lab, nodes, sh, eventually, createNetwork } = fixture;
    const [one] = nodes;
    await startNameServer(one);
    await sh("echo nameserver 127.0.0.1 > /etc/resolv.conf");
    await createNetwork("app", "--subnet", "10.66.0.0/24");
    await createNetwork("inner", "--internal");
    await one.run("local", "--network", "app");
    await sh(
      `docker run -d --name plain --network app ${wait}; docker run -d --name open --network app -p 80 ${wait}`,
    );
    const lookUp = (container: string, name: string) => `docker exec ${container} nslookup -type=a ${name}`;
    const resolveOutside = async () => {
      for (const container of ["plain", "open"])
        assert.match(await sh(lookUp(container, "www.example.com")), /192\.0\.2\.80/);
    };
    await resolveOutside();
    // Docker 20.10 forwards queries to the host's DNS servers even on internal networks.
    if (fixture.major >= 26)
      await assert.rejects(sh("docker run --rm --network inner box nslookup -type=a www.example.com"));

    await lab.ok("kill", one.name);
    await assert.rejects(sh(`${lookUp("plain", "local.")} >&2`), /timed out/);
    await lab.ok("start", one.name);
    await eventually(lookUp("plain", "local."), /Address: 10\.66\.0\./);
    await resolveOutside();

    // Docker's resolver takes over again when a container leaves its last weft network.
    await sh(
      "docker network create own; docker network connect own plain; docker network disconnect app plain",
    );
    assert.match(await sh(lookUp("plain", "www.example.com")), /192\.0\.2\.80/);
  },

  async "containers survive a Docker restart with live-restore"({
    nodes: [one],
    sh,
    createNetwork,
    eventually,
  }) {
    await createNetwork("front");
    await createNetwork("back");
    await sh(restartDocker("TERM", "--live-restore"));
    await sh(
      `docker create --name web --network front -p 8080:80 ${serve}; docker network connect back web; docker start web`,
    );
    await sh(restartDocker("TERM", "--live-restore"));
    await eventually(`busybox wget -qO- http://${one.ipv4}:8080/passwd`, /^root:/);
    assert.match(
      await sh("weft run --rm --network back --rootfs / busybox wget -qO- http://web/passwd"),
      /^root:/,
    );
    // Docker 28 crashes here if two interfaces share a host-side name.
    await sh("docker stop web; docker start web; docker rm --force web; docker version");
  },
};

/** Crash recovery tests. Each takes several minutes. */
export const crashTests: DockerTests = {
  async "20 containers on three networks recover from a crash of both daemons and from a reboot"(fixture) {
    const { lab, nodes, sh, eventually, createNetwork } = fixture;
    const [one, two] = nodes;
    await createNetwork("app", "-d", "overlay");
    await createNetwork("front");
    await createNetwork("back", "--internal");
    const names = Array.from({ length: 20 }, (_, number) => `c${number}`);
    await sh(`for name in ${names.join(" ")}; do
      docker create --name $name --network app --restart always ${serve}
      docker network connect front $name; docker network connect back $name
    done; docker start ${names.join(" ")}`);
    const untilRecovered = async () => {
      await eventually(
        "weft ps --format '{{.Names}}' | sort | xargs",
        new RegExp(`^${names.toSorted().join(" ")}$`),
      );
      const all = `for name in ${names.join(" ")}; do timeout 2 wget -qO- http://$name/passwd; done | grep -c ^root:`;
      for (const [network, node] of [
        ["app", two],
        ["front", one],
        ["back", one],
      ] as const)
        await eventually(
          `weft run --rm --network ${network} --rootfs / busybox sh -c '${all}'`,
          /^20$/,
          node,
        );
    };
    await untilRecovered();
    await lab.ok("kill", one.name);
    await sh(stopDocker("KILL"));
    await lab.ok("start", one.name);
    await sh(startDocker());
    await untilRecovered();
    await lab.ok("reboot", one.name);
    await sh(startDocker());
    await untilRecovered();
  },

  "Docker and weft stay in sync through daemon crashes and a reboot under container churn": agreeAfterFaults,
};

/** Script that starts and removes Docker containers in a loop, even while weft is down. */
const churn = `
for i in $(seq 20); do
  timeout 180 sh -c 'until docker version; do sleep 0.1; done' || break
  docker run --detach --name c$i --network app --restart always --publish 80 ${wait}
  [ $((i % 2)) = 0 ] || docker rm --force c$i
done > /dev/null 2>&1; true`;

/** Debug script that prints each Docker container's state and addresses, and the dockerd log. */
const showContainers = `set +e
for id in $(docker ps --quiet); do
  docker inspect --format '{{.Name}} {{json .State}}' $id
  timeout 5 docker exec $id ip -4 -o address
done 2>&1
tail -n 50 /run/dockerd.log`;

async function agreeAfterFaults({
  lab,
  nodes: [one],
  sh,
  eventually,
  createNetwork,
}: DockerFixture): Promise<void> {
  await createNetwork("app");
  const running = async () => (await sh("docker ps --format '{{.Names}}' | sort | xargs")).split(" ").sort();
  const connected = async () =>
    Object.values((await one.client.network("app")).Containers)
      .map(({ Name }) => Name)
      .sort();
  const faults: Readonly<Record<string, () => Promise<unknown>>> = {
    "Docker died": () => sh(restartDocker("KILL")),
    "weft died": async () => {
      await lab.ok("kill", one.name);
      await lab.ok("start", one.name);
    },
    "both died": async () => {
      await lab.ok("kill", one.name);
      await sh(stopDocker("KILL"));
      await lab.ok("start", one.name);
      await sh(startDocker());
    },
    "a reboot": async () => {
      await lab.ok("reboot", one.name);
      await sh(startDocker());
    },
  };
  const weftLinks =
    "ip -brief link show group 30565 type veth; ip -brief link | grep ^weft'[0-9a-f]\\{11\\}'; echo end";
  let views = "";
  for (const [fault, inject] of Object.entries(faults)) {
    await sh(`docker run --detach --name web --network app --restart always ${serve}`);
    const loop = shell(lab, one, churn).catch(() => {}); // killed by a reboot
    await until("several containers are running", async () => (await connected()).length > 2);
    await inject();
    await loop;
    const agree = async () => {
      const [docker, weft] = [(await running()).join(), (await connected()).join()];
      views = `Docker: ${docker}; weft: ${weft}`;
      return docker !== "" && docker === weft;
    };
    await until(`Docker and weft list the same containers after ${fault}`, agree, () => views).catch(
      async (error: unknown) => {
        console.log(await sh(showContainers));
        throw error;
      },
    );
    await eventually(page("web"), /^root:/);
    await sh("docker ps --all --quiet | xargs -r docker rm --force");
    await until("weft lists no containers", async () => (await connected()).length === 0);
    await eventually(weftLinks, /^end$/);
  }
}
