// Generates fake daemon responses for a cluster of any size.
import { once } from "node:events";
import type {
  ContainerSummary,
  Flow,
  FlowEnd,
  FlowReport,
  Network,
  NodeList,
  Task,
} from "../../../src/api/index.ts";
import { emptySnapshot, type Snapshot } from "../../../src/cli/ui/snapshot.ts";
import { itemsOf } from "../../../src/cli/ui/watch/items.ts";
import { problemsOf } from "../../../src/cli/ui/watch/problems.ts";
import type { DaemonRecords } from "../../../src/cli/ui/watch/records.ts";
import { trafficOf } from "../../../src/cli/ui/watch/traffic.ts";
import { groupBy } from "../../../src/core/index.ts";
import {
  type AllOperations,
  sampleFlow,
  sampleNetwork,
  sampleNode,
  sampleProblem,
  sampleSummary,
  sampleTask,
  sampleWebService,
} from "../../api/fake-service.ts";

/** A manager's records, plus the containers and flows reported by its nodes. */
export interface SampleCluster extends DaemonRecords {
  readonly containers: readonly NodeList<ContainerSummary>[];
  readonly flows: readonly Flow[];
}

const stackNames = [
  "shop",
  "blog",
  "billing",
  "wiki",
  "mail",
  "search",
  "chat",
  "photos",
  "monitoring",
  "git",
];

interface StackDesign {
  /** The stack's services, with their networks. */
  readonly roles: Readonly<Record<string, readonly string[]>>;
  /** A connection without bytes is denied by a policy. */
  readonly connections: readonly (readonly [client: string, server: string, port: number, bytes: number])[];
}

const defaultDesign: StackDesign = {
  roles: { proxy: ["front"], app: ["front", "back"], db: ["back"], cache: ["back"], report: ["back"] },
  connections: [
    ["proxy", "app", 8000, 4e6],
    ["app", "db", 5432, 1e5],
    ["app", "cache", 6379, 900],
    ["report", "db", 5432, 0],
  ],
};

/** Returns a sample cluster with five services per stack and tasks spread evenly across nodes. */
export function sampleCluster({
  nodes: nodeCount = 3,
  stacks: stackCount = 1,
  replicas = 1,
  designs = [defaultDesign],
  names = stackNames,
} = {}): SampleCluster {
  const stacks = names.slice(0, stackCount);
  const designOf = (stack: string) => designs[stacks.indexOf(stack)] ?? defaultDesign;
  const nodes = Array.from({ length: nodeCount }, (_, at) => ({
    ...sampleNode,
    Hostname: `node${at + 1}`,
    Address: `192.0.2.${at + 1}`,
    Role: at === 0 ? sampleNode.Role : ("worker" as const),
  }));
  const tasks = stacks
    .flatMap((stack) =>
      Object.entries(designOf(stack).roles).map(([role, networks]) => ({
        Service: `${stack}_${role}`,
        Networks: networks.map((name) => `${stack}_${name}`),
      })),
    )
    .flatMap((service) => Array.from({ length: replicas }, (_, at) => ({ ...service, Slot: at + 1 })))
    .map(
      (task, at): Task => ({
        ...sampleTask,
        ...task,
        Name: `${task.Service}.${task.Slot}.0123456789ab`,
        Node: `node${(at % nodeCount) + 1}`,
      }),
    );
  const ofService = groupBy(tasks, ({ Service }) => Service);
  const addressOf = (task: Task) => `10.0.${tasks.indexOf(task) >> 8}.${tasks.indexOf(task) & 255}`;
  const containerOf = (task: Task, node: number): ContainerSummary => ({
    ...sampleSummary,
    Name: task.Name,
    Networks: task.Networks,
    Ports: "",
    IPAddresses: [addressOf(task)],
    Labels: { "weft.service": task.Service },
    Engine: ([undefined, "docker", "podman"] as const)[node % 3],
  });
  const endsOf = (Service: string): readonly FlowEnd[] =>
    (ofService.get(Service) ?? []).map((task) => ({
      Kind: "container",
      Name: task.Name,
      Service,
      Address: addressOf(task),
      Network: task.Networks[0],
    }));
  const flowsOf = (stack: string) =>
    designOf(stack).connections.flatMap(([client, server, Port, Bytes]) =>
      endsOf(`${stack}_${client}`).flatMap((From) =>
        endsOf(`${stack}_${server}`).map(
          (To): Flow => ({
            ...sampleFlow,
            From,
            To,
            Port,
            Bytes,
            Node: "node1",
            ...(Bytes === 0 && { Verdict: "denied", Reason: "ingress denied by db" }),
          }),
        ),
      ),
    );
  return {
    info: { Name: "node1", StartedAt: sampleNode.Joined },
    scope: "cluster",
    policies: [],
    nodes,
    networks: [...new Set(tasks.flatMap(({ Networks }) => Networks))].map(
      (Name): Network => ({ ...sampleNetwork, Name, Scope: "global", Driver: "overlay" }),
    ),
    services: [...ofService.keys()].map((Name) => ({
      ...sampleWebService,
      Spec: {
        ...sampleWebService.Spec,
        Name,
        Ports: /proxy|nginx/.test(Name) ? sampleWebService.Spec.Ports : [],
        Labels: { "weft.stack": Name.replace(/_.*/, "") },
      },
      Running: replicas,
      Desired: replicas,
    })),
    tasks,
    containers: nodes.map(({ Hostname }, at) => ({
      Node: Hostname,
      Items: tasks.filter(({ Node }) => Node === Hostname).map((task) => containerOf(task, at)),
    })),
    flows: stacks.flatMap(flowsOf),
  };
}

/** Returns a flow from a service's first task, as that task's node reports it when it keeps failing. */
export function failingFlow(
  { tasks }: SampleCluster,
  client: string,
  fields: Pick<Flow, "To"> & Partial<Flow>,
): Flow {
  const { Name, Node } = tasks.find(({ Service }) => Service === client) ?? sampleTask;
  const From = { Kind: "container", Name, Service: client, Address: "" } as const;
  return { ...sampleFlow, Node, From, Verdict: "refused", Reason: "", Policies: [], Bytes: 0, ...fields };
}

/** Returns a shop with four tiers, and a blog whose Redis is down and whose cron job dials the wrong port. */
export function shopAndBlog(): SampleCluster {
  const shop: StackDesign = {
    roles: { proxy: ["front"], web: ["front"], api: ["front", "back"], db: ["back"], cache: ["back"] },
    connections: [
      ["proxy", "web", 3000, 4e4],
      ["proxy", "api", 8000, 4e4],
      ["web", "api", 8000, 2e3],
      ["api", "db", 5432, 2e3],
      ["api", "cache", 6379, 900],
    ],
  };
  const blog: StackDesign = {
    roles: Object.fromEntries(
      ["nginx", "cron", "wordpress", "mysql", "redis"].map((role) => [role, ["default"]]),
    ),
    connections: [
      ["nginx", "wordpress", 9000, 4e4],
      ["cron", "wordpress", 80, 900],
      ["wordpress", "mysql", 3306, 2e3],
    ],
  };
  const cluster = withFaults(sampleCluster({ nodes: 2, stacks: 2, designs: [shop, blog] }), "blog_redis");
  const vip = (Name: string, Address: string) =>
    ({ Kind: "container", Name, Service: Name, Address, Network: "blog_default" }) as const;
  const outbound = (Name: string) =>
    failingFlow(cluster, "shop_api", {
      To: { Kind: "external", Name, Address: "203.0.113.10" },
      Port: 443,
      Verdict: "allowed",
    });
  return {
    ...cluster,
    nodes: cluster.nodes.map((node) => ({ ...node, Status: "ready", Message: "" })),
    flows: [
      ...cluster.flows,
      ...["203.0.113.10", "api.example.org"].map(outbound),
      failingFlow(cluster, "blog_wordpress", { To: vip("blog_redis", "10.0.2.4"), Port: 6379 }),
      failingFlow(cluster, "blog_cron", { To: vip("blog_mysql", "10.0.2.3"), Port: 3307 }),
    ],
  };
}

/** Returns the first `count` of 25 services with long names in four stacks, in the order that they are deployed. */
export function fourStacks(count = 25): SampleCluster {
  const portal = [
    "frontend-nginx-reverse-proxy",
    "api-gateway-authentication-service",
    "api",
    "postgres-primary",
    "redis-session-cache",
    "notification-email-dispatcher-worker",
    "notification-sms-dispatcher-worker",
  ];
  const billing = [
    ...portal.slice(0, 5).with(1, "invoice-pdf-rendering-service"),
    "payment-reconciliation-worker",
  ];
  let left = count;
  const designs = [Object.keys(defaultDesign.roles), billing, portal, portal].map((all, at): StackDesign => {
    const roles = all.slice(0, Math.max(0, left));
    left -= all.length;
    const [proxy, gateway, api, db, cache, ...workers] = all;
    const links = [
      [proxy, gateway, 80],
      [gateway, api, 8000],
      [api, db, 5432],
      [api, cache, 6379],
      ...workers.map((one) => [one, cache, 6379]),
    ];
    return {
      roles: Object.fromEntries(
        roles.map((role) => [role, at === 0 ? defaultDesign.roles[role] : ["default"]]),
      ),
      connections: at === 0 ? defaultDesign.connections : links.map((link) => [...link, 900]),
    };
  });
  const names = ["shop", "billing-and-invoicing", "customer-portal-staging", "customer-portal-production"];
  return sampleCluster({ stacks: 4, names, designs });
}

/** Returns a copy of the cluster with one failing service and the last node disconnected. */
export function withFaults(cluster: SampleCluster, service = "shop_cache"): SampleCluster {
  const [failing] = cluster.tasks.filter(({ Service }) => Service === service);
  const Problems = [`task ${failing?.Name} does not run: it ended with status 1`];
  return {
    ...cluster,
    nodes: cluster.nodes.map((node) =>
      node === cluster.nodes.at(-1)
        ? { ...node, Status: "disconnected", Message: "no manager hears it" }
        : node,
    ),
    services: cluster.services.map((one) =>
      one.Spec.Name === failing?.Service ? { ...one, Running: one.Running - 1, Problems } : one,
    ),
    tasks: cluster.tasks.map((task) =>
      task === failing ? { ...task, State: "failed", Message: "exited with code 1" } : task,
    ),
  };
}

/** Returns what a daemon would list for a cluster's failing nodes and services. */
function listedProblems({ info, nodes, services, tasks }: SampleCluster) {
  const listed = (reason, subject, fields) =>
    sampleProblem(reason, subject, { Nodes: [info.Name], ...fields });
  return [
    ...nodes
      .filter(({ Status }) => Status !== "ready")
      .map(({ Hostname, Status, Message }) =>
        listed("cluster-node-state/not-ready", Hostname, {
          Found: `node is ${Status} and not accepting tasks: ${Message}`,
          Advice: "check that the node can reach the managers, and run `weft doctor` on it",
        }),
      ),
    ...services.flatMap(({ Spec: { Name }, Problems }) => {
      const failed = tasks.find(({ Service, State }) => Service === Name && State === "failed");
      const Advice = `see \`weft service ps ${Name}\` and \`weft service logs ${Name}\``;
      const Args = failed ? { task: failed.Name } : {};
      return Problems.map((Found) => listed("service/tasks-missing", Name, { Found, Advice, Args }));
    }),
  ];
}

/** Builds the map's data model directly from a sample cluster, without a daemon. */
export function snapshotOf(cluster: SampleCluster): Snapshot {
  const flows = cluster.flows.map((flow) => ({ flow, count: flow.Count, bytesPerSecond: flow.Bytes ?? 0 }));
  return {
    ...emptySnapshot,
    host: cluster.info.Name,
    problems: problemsOf(listedProblems(cluster), cluster.info.Name),
    ...trafficOf(flows, itemsOf(cluster, cluster.containers), cluster.scope !== "node"),
  };
}

/** Yields `items`, then stays open until aborted, like a real daemon stream. */
export async function* openStream<T>(items: readonly T[], signal: AbortSignal): AsyncGenerator<T> {
  yield* items;
  if (!signal.aborted) await once(signal, "abort");
}

/** Returns fake daemon operations that serve the cluster returned by `current`. */
export function daemonOf(current: () => SampleCluster): Partial<AllOperations> {
  return {
    info: () => ({
      ...current().info,
      Pid: 1,
      RootDir: "/",
      RunDir: "/",
      Networks: 0,
      Containers: 0,
      ContainersRunning: 0,
      MemoryBytes: 0,
      StoreRevision: 0,
    }),
    nodes: async () => current().nodes,
    networks: () => current().networks,
    services: async () => current().services,
    policies: () => current().policies,
    clusterTasks: async () => current().tasks,
    clusterContainers: async () => current().containers,
    problems: async () => listedProblems(current()),
    events: ({ signal }) => openStream([], signal),
    flows: ({ follow, signal }) =>
      openStream<FlowReport>(
        [{ Type: "complete", Node: "node1" }, ...current().flows],
        follow ? signal : AbortSignal.abort(),
      ),
  };
}
