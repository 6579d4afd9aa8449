import { busyboxLayer, imageOf } from "../../../containers/images/crafted-image.ts";
import { until } from "../../until.ts";
import { installDocker, shell } from "../engines.ts";
import type { ClusterFixture, TestNode } from "../test-cluster.ts";
import type { ReleaseUser } from "./release-user.ts";

/** Makes the nodes a manager, a worker and a standalone host, and creates one of everything that every release stores. Returns the image. */
export async function fillLab(fixture: ClusterFixture, user: ReleaseUser): Promise<string> {
  const [manager, worker, standalone] = fixture.nodes;
  await user.install();
  const Cmd = ["httpd", "-f"];
  const image = await user.registry.push("team/box:1", imageOf([busyboxLayer()], { Cmd }));
  await fillHost(user, standalone, image);
  await addDockerContainer(fixture, user, standalone);
  await user.formCluster([manager, worker]);
  await fillCluster(fixture, user, image);
  return image;
}

async function fillHost(user: ReleaseUser, node: TestNode, image: string): Promise<void> {
  user.write("front.yaml", {
    name: "web",
    network: "front",
    select: { container: "web" },
    ingress: [{ from: [{ container: "docked" }], ports: [80] }],
  });
  for (const command of [
    `pull ${image}`,
    `tag ${image} mine:2`,
    "network create --ipv6 --subnet 10.9.0.0/24 --subnet fd09::/64 front",
    "network create -d macvlan -o parent=eth0 --subnet 10.7.0.0/24 lan",
    "volume create --label kept=yes files",
    `run -d --name web --network front --ip 10.9.0.7 -p 8080:80 -v files:/files --restart always ${image}`,
    `run -d --name near --network lan ${image}`,
    `run -d --name done --network none ${image} true`,
    "wait done",
    "policy apply -f front.yaml",
  ])
    await user.ok(node, command);
}

async function addDockerContainer({ lab }: ClusterFixture, user: ReleaseUser, node: TestNode): Promise<void> {
  await installDocker(lab, node);
  await user.ok(node, "engine add docker");
  const options = "--name docked --network front --network-alias moored --label a=b --add-host far:192.0.2.9";
  await shell(lab, node, `docker run -d ${options} -p 8081:80 box sleep 1d`);
  await until("Docker has described its container", async () =>
    /box.*docked/.test(await user.ok(node, "ps")),
  );
}

async function fillCluster({ lab, nodes }: ClusterFixture, user: ReleaseUser, image: string): Promise<void> {
  const [manager, worker] = nodes;
  for (const node of [manager, worker]) await shell(lab, node, "mkdir -p /var/lib/uploads /var/lib/cache");
  const on = ({ name }: TestNode) => ({ placement: { constraints: [`node.hostname==${name}`] } });
  const base = { image, stop_grace_period: "0s" };
  user.write("password", "swordfish");
  user.write("settings", "color=red");
  user.write("compose.yaml", {
    services: {
      db: { ...base, volumes: ["data:/data"], secrets: ["password"], deploy: on(worker) },
      files: { ...base, volumes: ["/var/lib/uploads:/uploads"], deploy: on(worker) },
      web: {
        ...base,
        ports: ["8080:80"],
        configs: ["settings"],
        volumes: ["/var/lib/cache:/cache"],
        deploy: { replicas: 2, ...on(manager) },
      },
      agent: { ...base, ports: [{ target: 80, published: 8082, mode: "host" }], deploy: { mode: "global" } },
      setup: { ...base, command: ["true"], deploy: { mode: "replicated-job" } },
    },
    volumes: { data: {} },
    secrets: { password: { file: "password" } },
    configs: { settings: { file: "settings" } },
  });
  user.write("db.yaml", {
    name: "db",
    network: "app_default",
    select: { service: "app_db" },
    ingress: [{ from: [{ service: "app_web" }], ports: [5432] }],
  });
  const create = "service create --with-registry-auth --stop-grace-period 0s";
  for (const command of [
    "stack deploy --with-registry-auth -c compose.yaml app",
    "policy apply -f db.yaml",
    "service update --with-registry-auth --env-add EDITION=2 app_db",
    `${create} --name shards --replicas 2 --mount source=shard{{.Task.Slot}},target=/data ${image}`,
    `node update --availability pause ${worker.name}`,
    `${create} --name idle --mount source=archive,target=/data ${image}`,
    `node update --availability active ${worker.name}`,
    `volume move archive ${worker.name}`,
    "service scale idle=0",
  ])
    await user.ok(manager, command);
}
