// Everything that read-only users may request and see. An operation that isn't listed here is refused, and a string
// that isn't listed is hidden. List no operation that changes anything or sends probes, and no field that can hold
// an argument, a variable, an option, a URL or a file. A message must mark such values with `privateText`.

import { composeProjectLabel, serviceLabel, stackLabel, taskLabel } from "../../../core/index.ts";
import { show, showAll, type View } from "./view.ts";

/** The labels that group containers. Any other label may hold a credential, as Traefik's do for basic auth. */
export const visibleLabels: readonly string[] = [stackLabel, serviceLabel, taskLabel, composeProjectLabel];

const Labels = show(visibleLabels.join(" "));
const Ports = show("HostAddress Protocol Mode");
const updateConfig = show("Order FailureAction");
const fileReference = show("Name Id Target");

const serviceSpec = show(
  "Name Mode Schedule EndpointMode Balance Failover FixedVIPs Constraints SpreadOver",
  {
    Labels,
    Ports,
    Secrets: fileReference,
    Configs: fileReference,
    Restart: show("Condition"),
    Update: updateConfig,
    Rollback: updateConfig,
    Container: show("NetworkMode ExposedPorts", {
      Labels,
      Networks: show("Network Aliases"),
      Command: show("Image CpusetCpus", { Mounts: show("Type Source Target"), Devices: show("Permissions") }),
    }),
  },
);
const service = show(
  "Id Created Updated Problems WaitingFor FailedTask Warnings MissingData AllReplicasOn RebalanceTo",
  {
    Spec: serviceSpec,
    VirtualIPs: showAll,
    BoundNodes: showAll,
    ClosedPorts: show("Code Message"),
    UpdateStatus: show("State Message Changed"),
    ScheduleStatus: show("Next Obstacle LastSuccess", {
      Active: show("Time"),
      History: show("Time Result Message FailedTask"),
    }),
  },
);
const task = show(
  "Id Name Service Node Networks Image DesiredState State Message Note Created Changed NotBefore",
  {
    Ports,
  },
);
const deploy = show("Stack Author Started Ended State Message FailedTask", {
  Git: show("Commit"),
  Steps: show("Kind Name Action Fields"),
});
const node = show(
  "Id Hostname UniqueName Version EtcdVersion Role Availability Status StatusCode Message Address DataAddress Joined",
  { Wireguard: show("PublicKey Address Endpoint Path"), Machine: show("Architecture") },
);
const network = show("Name Id Created Scope Driver ConfigFrom NoPolicy UnavailableReason", {
  Labels,
  IPAM: show("Driver", { Config: show("Subnet IPRange Gateway") }),
  Parent: show("Interface Origin", { VLAN: show("Interface Protocol") }),
});
const container = show("Id Name Image Created State Status Health Ports Networks IPAddresses Engine", {
  Labels,
});
const secret = show("Id Name Created UsedBy", { Labels });
const finding = show("Code Reason Subject Check Level Certainty Since Found Advice Nodes Services", {
  Args: showAll,
});
const engine = show("Name Socket Version Problems");
const stats = show("Name Read");
const capacity = show("", { Disks: show("Path") });
const flowEnd = show("Kind Name Address Service Network");
const eventAttributes = show(
  "node service network container driver exitCode signal oldName hostname role availability address " +
    "version replicas image reason message loss",
);

const onEachNode = (Items: View) => show("Node Failure", { Items });
/** Log lines are the application's own, and reach the reader as they are. */
const unchanged: View = (value) => value;

/** The view of each allowed operation's response, or of each item if it is a stream. */
export const readOnlyViews: Readonly<Record<string, View>> = {
  ping: unchanged,
  version: show("Version ApiVersion KernelVersion NodeVersion Arch"),
  info: show("Name RootDir RunDir StartedAt NodeId NodeRole"),
  problems: finding,
  webhooks: show("Name Created Failure"),
  events: show("Id Time Type Action", { Actor: show("Id Name", { Attributes: eventAttributes }) }),
  stats,
  clusterStats: onEachNode(stats),
  capacity,
  clusterCapacity: onEachNode(capacity),
  engines: engine,
  clusterEngines: onEachNode(engine),
  containers: container,
  clusterContainers: onEachNode(container),
  logs: unchanged,
  serviceLogs: unchanged,
  networks: network,
  policies: show("Name Scope Stack", { Spec: showAll }),
  policyMatrix: show("Ports Warnings", { Groups: show("Kind Members") }),
  flows: show("Type Time Node Source Protocol Verdict Policies Reason", { From: flowEnd, To: flowEnd }),
  images: show("Id RepoTags RepoDigests PulledAs Created Architecture"),
  volumes: show("Name Driver CreatedAt Mountpoint UsedBy", { Labels }),
  clusterVolumes: onEachNode(show("Name Engine Status UsedBy BoundTo", { Labels })),
  volumeMoves: show("State Message Volumes Services From To"),
  cluster: show("Id Created WireguardSubnet ConversionFailure", {
    Conversion: show("Phase WaitingFor"),
    DefaultAddrPools: show("Base"),
    Quorum: show("Unreachable Advice"),
  }),
  nodes: node,
  node,
  secrets: secret,
  configs: secret,
  services: service,
  service,
  tasks: task,
  clusterTasks: task,
  stacks: show("Name", { Live: deploy, Latest: deploy }),
  stackHistory: deploy,
};
