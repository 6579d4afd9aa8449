/** The error category. src/api maps each kind to an HTTP status. */
export type ErrorKind =
  | "InvalidParameter"
  | "NotFound"
  | "Conflict"
  | "Forbidden"
  | "Unavailable"
  | "NotImplemented"
  | "Internal";

interface CatalogEntry {
  readonly kind: ErrorKind;
  /** When the error occurs and how to fix it. Published in docs/reference/errors.md. */
  readonly meaning: string;
}

function entry<const K extends ErrorKind>(kind: K, meaning: string) {
  return { kind, meaning } as const satisfies CatalogEntry;
}

/** All error codes. They must stay stable for clients. Source for docs/reference/errors.md. */
export const errorCatalog = {
  INVALID_ADDRESS: entry("InvalidParameter", "The text is not an IPv4 or IPv6 address."),
  INVALID_PREFIX: entry(
    "InvalidParameter",
    "The text is not a subnet in CIDR notation, or host bits are set in it.",
  ),
  INVALID_MAC: entry("InvalidParameter", "The text is not a unicast Ethernet address."),
  INVALID_NAME: entry(
    "InvalidParameter",
    "The name is empty, too long, or contains characters that are not allowed.",
  ),
  AMBIGUOUS_ID: entry(
    "InvalidParameter",
    "Several objects have ids that begin with these digits. Give more digits.",
  ),
  INVALID_OPTION: entry("InvalidParameter", "A driver option has a value that is not allowed."),
  UNKNOWN_OPTION: entry(
    "InvalidParameter",
    "The driver does not know the option. The message lists the options that it knows.",
  ),
  INVALID_IPAM_CONFIG: entry(
    "InvalidParameter",
    "The subnet, ip-range, gateway or aux-address do not fit together.",
  ),
  INVALID_POOL: entry(
    "InvalidParameter",
    "An IPAM driver cannot read or fulfil the request for an address pool.",
  ),
  ADDRESS_OUT_OF_RANGE: entry("InvalidParameter", "The requested address lies outside the address pool."),
  POOLS_EXHAUSTED: entry(
    "InvalidParameter",
    "Every predefined address pool is in use, by networks or by the host itself. The message names the host's subnets. Choose a subnet, or add others to `default-address-pools` in the configuration.",
  ),
  ROOT_REQUIRED: entry(
    "Forbidden",
    "The program must run as root, with the capabilities CAP_NET_ADMIN and CAP_SYS_ADMIN.",
  ),
  POOL_OVERLAP: entry(
    "Forbidden",
    "The subnet overlaps with the subnet of another network, or of a link of the host. Choose another subnet.",
  ),
  ADDRESS_IN_USE: entry("Forbidden", "The requested address is in use."),
  ADDRESS_CONFLICT: entry(
    "Conflict",
    "Another machine on the physical network has the address, or is about to take it.",
  ),
  NO_AVAILABLE_ADDRESSES: entry("Unavailable", "The address pool has no free address."),
  INVALID_PORT: entry(
    "InvalidParameter",
    "The text does not describe a port to publish. The message says what is wrong.",
  ),
  PORT_IN_USE: entry("Conflict", "The host port is already published, or another program uses it."),
  PORTS_EXHAUSTED: entry("Unavailable", "Every host port of the range is in use."),
  HOST_ADDRESS_MISSING: entry(
    "Unavailable",
    "The host does not have the address on which a port is to be published.",
  ),
  NETWORK_NOT_FOUND: entry("NotFound", "There is no network with this name or id."),
  NETWORK_EXISTS: entry("Conflict", "A network with this name already exists."),
  NETWORK_HAS_ENDPOINTS: entry("Forbidden", "The network still has endpoints. Delete them first."),
  NETWORK_FULL: entry("Forbidden", "The network already has as many endpoints as its driver supports."),
  NETWORK_UNREACHABLE: entry(
    "Forbidden",
    "The host has no way into the network, so it cannot expose the network to its programs.",
  ),
  RESOLVED: entry(
    "Unavailable",
    "systemd-resolved has not taken weft's domain. The message has the words of resolvectl.",
  ),
  NETWORK_PREDEFINED: entry(
    "Forbidden",
    "The network is predefined, such as bridge, host and none, or its driver allows only one network. It cannot be created again or removed.",
  ),
  NETWORK_CONFIG: entry(
    "Forbidden",
    "The option does not work with a configuration network, or with a network that is created from one. Or the configuration network is still in use.",
  ),
  NETWORK_SCOPE: entry(
    "Forbidden",
    "The driver does not support the requested scope: this host, or a cluster.",
  ),
  BRIDGE_NAME_IN_USE: entry("Forbidden", "Another network uses the same bridge name."),
  PARENT_MISSING: entry("NotFound", "The host has no interface with the name of the network's parent."),
  PARENT_DOWN: entry("Conflict", "The network's parent interface is down. Bring it up first."),
  PARENT_IN_USE: entry(
    "Forbidden",
    "Another network or a bridge uses the parent interface in a way that this network cannot share.",
  ),
  PARENT_HAS_ADDRESSES: entry(
    "Conflict",
    "The host would lose the addresses of the parent interface. This happens when the interface becomes a port of the network's bridge, or when a sandbox gets it in passthru mode.",
  ),
  ENDPOINT_NOT_FOUND: entry("NotFound", "The network has no endpoint with this name or id."),
  ENDPOINT_EXISTS: entry("Forbidden", "The network already has an endpoint with this name."),
  ENDPOINT_JOINED: entry("Forbidden", "The endpoint is in a sandbox."),
  ENDPOINT_NOT_JOINED: entry("InvalidParameter", "The endpoint is not in a sandbox."),
  SANDBOX_NOT_FOUND: entry("NotFound", "There is no sandbox with this name or id."),
  SANDBOX_EXISTS: entry("Conflict", "A sandbox for this container already exists."),
  CONTAINER_NOT_FOUND: entry("NotFound", "No container has this name or ID."),
  CONTAINER_EXISTS: entry("Conflict", "Another container already uses this name or network namespace."),
  CONTAINER_RUNNING: entry("Conflict", "The sandbox's command is running. Stop it first."),
  CONTAINER_NOT_RUNNING: entry("Conflict", "The sandbox's command is not running."),
  NO_LOGS: entry("NotFound", "The sandbox has no log, because its command has not run yet."),
  NO_COMMAND: entry("Conflict", "The sandbox was created without a command."),
  INTERFACE_NAME_IN_USE: entry("Conflict", "The sandbox already has an interface with this name."),
  DRIVER_NOT_FOUND: entry(
    "NotFound",
    "There is no driver with this name, and no plugin. The message lists the drivers, and the places of plugins.",
  ),
  INVALID_DRIVER_RESPONSE: entry(
    "Internal",
    "A driver returned an answer that the driver contract does not allow.",
  ),
  PLUGIN_UNREACHABLE: entry(
    "Unavailable",
    "The plugin of a network does not run, or did not answer in time. Start it, and repeat the command. weft repeats deletions itself.",
  ),
  OBJECT_CONFLICT: entry(
    "Conflict",
    "Two networks or sandboxes need different values of the same kernel object.",
  ),
  CONTROLLER_RUNNING: entry(
    "Conflict",
    "Another controller manages this host namespace or uses this root folder.",
  ),
  CONTROLLER_CLOSED: entry("Unavailable", "The controller is closed."),
  SCHEMA_NEWER: entry(
    "Unavailable",
    "A newer weft has written the root folder. Use that version or a later one.",
  ),
  STORE: entry("Unavailable", "The store cannot be read or written. The message says why."),
  DISK_FULL: entry(
    "Unavailable",
    "The disk of the root folder is full. The change was refused and nothing was lost. Free some space and try again.",
  ),
  FILE_EXISTS: entry("Conflict", "The file to write already exists. Choose another name."),
  INVALID_COMMAND: entry(
    "InvalidParameter",
    "The command cannot be started: there is no program, user, working directory or root folder with the given name. The message says which.",
  ),
  COMMAND_NOT_FOUND: entry("InvalidParameter", "The program to run, or its interpreter, does not exist."),
  COMMAND_NOT_EXECUTABLE: entry(
    "InvalidParameter",
    "The program to run exists, but its mode or the kernel does not allow to execute it.",
  ),
  INVALID_CAPABILITY: entry(
    "InvalidParameter",
    "The capability does not exist, or weft does not have it and so cannot give it to a command.",
  ),
  INVALID_SIGNAL: entry("InvalidParameter", "The text is not the name or number of a signal."),
  LAUNCH: entry("Internal", "The OCI runtime could not create the container. The message is the runtime's."),
  RUNTIME_MISSING: entry(
    "Unavailable",
    "A program that is needed to run containers is not installed. The message names it. Networks work without it.",
  ),
  GOSSIP_MALFORMED: entry("InvalidParameter", "Another gossip node sent data that cannot be read."),
  DATABASE_NOT_RUNNING: entry("Unavailable", "The network database was not started."),
  TABLE_NETWORK_NOT_JOINED: entry(
    "NotFound",
    "This node has not joined the network in the network database. Join it first.",
  ),
  TABLE_ENTRY_EXISTS: entry(
    "Conflict",
    "The table of the network database already has an entry with this key.",
  ),
  TABLE_ENTRY_NOT_FOUND: entry("NotFound", "The table of the network database has no entry with this key."),
  TABLE_FULL: entry(
    "Unavailable",
    "The network has reached the maximum number of entries in the network database.",
  ),
  INVALID_TABLE_ENTRY: entry(
    "InvalidParameter",
    "The name of a network or table, or the key or value of an entry, is empty or too long for the network database.",
  ),
  KERNEL: entry(
    "Internal",
    "The kernel refused a request. The message contains the request, its object and the errno.",
  ),
  FEATURE_MISSING: entry(
    "NotImplemented",
    "The kernel lacks a feature that the request needs. The message names the kernel module.",
  ),
  GOSSIP_KEY: entry(
    "InvalidParameter",
    "The gossip key has a wrong length, or the keyring does not allow this use of it.",
  ),
  GOSSIP_TOO_LONG: entry("InvalidParameter", "The gossip message is too long."),
  GOSSIP_PROTOCOL: entry("Conflict", "The nodes have no gossip protocol version in common."),
  GOSSIP_UNREACHABLE: entry("Unavailable", "A gossip node refused the connection or did not answer in time."),
  GOSSIP_ALREADY_STARTED: entry(
    "Conflict",
    "The gossip node or the network database was started before. Create a new one.",
  ),
  GOSSIP_CLOSED: entry("Unavailable", "The gossip node was not started, or was closed."),
  INVALID_JOIN_TOKEN: entry(
    "InvalidParameter",
    "The text is not a complete join token, or a newer weft has made it. Copy the token again, or update weft.",
  ),
  JOIN_TOKEN_REJECTED: entry(
    "Forbidden",
    "The join token is unknown, revoked, expired or already used. Get a new one from a manager.",
  ),
  IMAGE_NOT_FOUND: entry("NotFound", "The host has no image with this name or id. Pull it first."),
  IMAGE_IN_USE: entry("Conflict", "A sandbox has this image. Remove the sandbox first."),
  IMAGE_UNAVAILABLE: entry(
    "Unavailable",
    "A registry or an archive does not give the image, or the image is damaged. The message says why.",
  ),
  LOGIN_FAILED: entry("Forbidden", "The registry does not answer, or refuses this name and password."),
  VOLUME_NOT_FOUND: entry("NotFound", "The host has no volume with this name."),
  VOLUME_EXISTS: entry("Conflict", "The host has a volume with this name and other options."),
  VOLUME_IN_USE: entry("Conflict", "A sandbox has this volume. Remove the sandbox first."),
  VOLUME_CONFLICT: entry(
    "Conflict",
    "The request would separate a service from its data, or several nodes have the volume and you must choose one.",
  ),
  VOLUME_UNAVAILABLE: entry("Unavailable", "The kernel cannot mount the volume. Check its options."),
  POLICY_NOT_FOUND: entry("NotFound", "Neither this host nor its cluster has a policy with this name."),
  POLICY_REJECTED: entry(
    "Conflict",
    "A policy cannot hold on its network, or a change would break a test. `details.problems` lists all reasons.",
  ),
  SECRET_NOT_FOUND: entry("NotFound", "The cluster has no secret or config with this name or id."),
  SECRET_EXISTS: entry("Conflict", "The cluster has a secret or config with this name already."),
  SECRET_IN_USE: entry("Conflict", "A service has this secret or config. Remove it from the service first."),
  ENGINE_NOT_FOUND: entry("NotFound", "No such container engine was added to weft."),
  ENGINE: entry(
    "Unavailable",
    "Docker or Podman is not there, or refuses what weft asks. The message has the engine's own words.",
  ),
  MANAGER_UNREACHABLE: entry(
    "Unavailable",
    "No manager of a cluster answers at this address, or not in time. The message says why.",
  ),
  CERTIFICATE_REJECTED: entry(
    "Forbidden",
    "The other machine has no certificate of this cluster, or it has expired. The message says which.",
  ),
  CERTIFICATE_REPLACED: entry(
    "Forbidden",
    "The node's certificate was renewed, and only the new one counts. If the node has not asked for it, somebody has stolen its key.",
  ),
  QUOTA_EXCEEDED: entry("Unavailable", "The node has used up its share of something that all nodes need."),
  IN_CLUSTER: entry("Conflict", "The node is already in a cluster. It has to leave it first."),
  NOT_IN_CLUSTER: entry("Conflict", "The host is in no cluster. Create one, or join one."),
  CLUSTER_IN_USE: entry("Conflict", "The node still needs its cluster. Use --force to leave it anyway."),
  CLUSTER_FULL: entry(
    "Conflict",
    "The cluster has as many nodes as it can have. Remove nodes that are gone.",
  ),
  NOT_A_MANAGER: entry("Forbidden", "The node is a worker, and only managers may do this."),
  NO_QUORUM: entry(
    "Unavailable",
    "The manager reaches no majority of the managers, so the cluster takes no changes. `weft doctor` says what to do.",
  ),
  NODE_UNREACHABLE: entry(
    "Unavailable",
    "A node does not answer a question, or only a manager can ask it. The message says which.",
  ),
  UNEXPECTED_CONNECTION: entry("Forbidden", "A node opens a connection for which the manager does not wait."),
  KEY_ROTATION_IN_PROGRESS: entry("Conflict", "The cluster is replacing its keys already. Try again later."),
  TASK_NOT_FOUND: entry("NotFound", "No task of a service has this name or id."),
  TASK_NOT_RUNNING: entry("Conflict", "The task does not run, or the service has no task that runs."),
  CONNECTION_FAILED: entry(
    "Unavailable",
    "A container does not take a forwarded connection. The message says why.",
  ),
  SERVICE_NOT_FOUND: entry("NotFound", "The cluster has no service with this name or id."),
  SERVICE_EXISTS: entry("Conflict", "The cluster has a service with this name already."),
  SERVICE_CHANGED: entry("Conflict", "Somebody else changed the service at the same time. Try again."),
  STACK_NOT_FOUND: entry("NotFound", "No service and no network of the cluster belongs to this stack."),
  NODE_NOT_FOUND: entry("NotFound", "The cluster has no node with this name or id."),
  NODE_IN_USE: entry(
    "Conflict",
    "The node is not down, or it is the one that answers. Let it leave the cluster.",
  ),
  NODE_REMOVED: entry(
    "Forbidden",
    "The node was removed from the cluster. To use it again, let it join again.",
  ),
  NODE_CLONED: entry(
    "Forbidden",
    "This host has a copy of another node's store, and that node runs. Let this host leave the cluster by force, and join again.",
  ),
  DAEMON_REPLACED: entry(
    "Conflict",
    "A newer daemon speaks for this node. A daemon that still runs says so by itself, and the newer one then counts as a copy.",
  ),
  LAB_EXISTS: entry("Conflict", "There is a lab already. Remove it first, or use another directory."),
  LAB_NOT_FOUND: entry("NotFound", "There is no lab, or it has no node with this name."),
  LAB_STOPPED: entry(
    "Conflict",
    "The machine has restarted, which ended the lab's nodes. Remove the lab and create a new one.",
  ),
  TEARDOWN: entry(
    "Internal",
    "Some objects could not be removed, or a failed change could not be undone. The message lists all errors.",
  ),
  INVALID_REQUEST: entry(
    "InvalidParameter",
    "A part of the request to the daemon is missing, unknown or has an invalid value. The message names it.",
  ),
  ROUTE_NOT_FOUND: entry(
    "NotFound",
    "The daemon's API does not have this path. GET /v1/openapi.json lists all paths.",
  ),
  METHOD_NOT_ALLOWED: entry(
    "InvalidParameter",
    "The path exists, but not with this HTTP method. The response's Allow header lists the methods. Status 405.",
  ),
  UNSUPPORTED_MEDIA_TYPE: entry(
    "InvalidParameter",
    "The request has a body without the content type application/json. Status 415.",
  ),
  BODY_TOO_LARGE: entry("InvalidParameter", "The request's body is larger than 1 MiB. Status 413."),
  HEADERS_TOO_LARGE: entry("InvalidParameter", "The request's headers are larger than 16 KiB. Status 431."),
  REQUEST_TIMEOUT: entry(
    "InvalidParameter",
    "The client did not send the whole request in time: 10 s for the headers, 30 s for the body. Status 408.",
  ),
  TOO_MANY_CONNECTIONS: entry(
    "Unavailable",
    "The daemon has reached its maximum number of connections. Try again later.",
  ),
  SOCKET_IN_USE: entry("Conflict", "Another daemon listens on the socket."),
  INVALID_SOCKET_PATH: entry(
    "InvalidParameter",
    "The daemon cannot create its socket at this path. The path is too long, its folder does not exist, or another file is there.",
  ),
  DAEMON_UNREACHABLE: entry(
    "Unavailable",
    "No daemon listens on the socket. Start it with `weft up`, or by its systemd unit.",
  ),
  DAEMON_FORBIDDEN: entry(
    "Forbidden",
    "This user may not open the daemon's socket. Use root, or join the group of the socket.",
  ),
  SSH_FAILED: entry(
    "Unavailable",
    "ssh cannot log in to a host or start weft there, or its connection has broken. The message has ssh's reason.",
  ),
  HOST_SETUP: entry(
    "Unavailable",
    "The command `weft node add` cannot install or start weft on a host. Remove the cause, and run the command again.",
  ),
  RESPONSE_LOST: entry(
    "Unavailable",
    "The connection ended before the answer. The operation may or may not have been carried out.",
  ),
  INVALID_RESPONSE: entry(
    "Internal",
    "The client cannot read the daemon's answer. The daemon may have another version.",
  ),
  ABORTED: entry("Unavailable", "The caller's AbortSignal was aborted before the operation ended."),
  INVALID_CONFIG: entry(
    "InvalidParameter",
    "The daemon's configuration file has an unknown key or an invalid value.",
  ),
  DIRECTORY_NOT_OWNED: entry(
    "Forbidden",
    "weft does not remove the folder, because it contains files of other programs.",
  ),
  EVENTS_LOST: entry(
    "Unavailable",
    "The daemon no longer has the requested events. List the objects and follow the events from now on.",
  ),
  INTERNAL: entry("Internal", "This is a bug in weft. Please report it with the message."),
} as const satisfies Readonly<Record<string, CatalogEntry>>;

/** A stable error code, a key of {@link errorCatalog}. */
export type ErrorCode = keyof typeof errorCatalog;
