/** The error category. src/api maps each kind to an HTTP status. */
export type ErrorKind =
  "InvalidParameter" | "NotFound" | "Conflict" | "Forbidden" | "Unavailable" | "NotImplemented" | "Internal";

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
  INVALID_ADDRESS: entry("InvalidParameter", "The value is not a valid IPv4 or IPv6 address."),
  INVALID_PREFIX: entry("InvalidParameter", "The subnet is not in CIDR notation, or has host bits set."),
  INVALID_MAC: entry("InvalidParameter", "The value is not a valid unicast MAC address."),
  INVALID_NAME: entry(
    "InvalidParameter",
    "The name is empty, too long, or contains characters that are not allowed.",
  ),
  AMBIGUOUS_ID: entry("InvalidParameter", "The ID prefix matches more than one object. Use a longer prefix."),
  INVALID_OPTION: entry("InvalidParameter", "A driver option has an invalid value."),
  UNKNOWN_OPTION: entry(
    "InvalidParameter",
    "The driver does not recognize the option. The message lists the supported options.",
  ),
  INVALID_IPAM_CONFIG: entry(
    "InvalidParameter",
    "The subnet, ip-range, gateway and aux-address settings are inconsistent.",
  ),
  INVALID_POOL: entry(
    "InvalidParameter",
    "The IPAM driver cannot parse or satisfy the address pool request.",
  ),
  ADDRESS_OUT_OF_RANGE: entry("InvalidParameter", "The requested address is outside the address pool."),
  POOLS_EXHAUSTED: entry(
    "InvalidParameter",
    "All predefined address pools are in use by networks or by the host. The message lists the host's subnets. Specify a subnet, or add pools to `default-address-pools` in the configuration. For cluster-wide networks, run `weft cluster update --default-addr-pool CIDR`.",
  ),
  ROOT_REQUIRED: entry(
    "Forbidden",
    "The process must run as root with the CAP_NET_ADMIN and CAP_SYS_ADMIN capabilities.",
  ),
  POOL_OVERLAP: entry(
    "Forbidden",
    "The subnet overlaps with that of another network or a host interface. Choose another subnet.",
  ),
  ADDRESS_IN_USE: entry("Forbidden", "The requested address is in use."),
  ADDRESS_CONFLICT: entry(
    "Conflict",
    "Another machine on the physical network is using the address or is about to claim it.",
  ),
  NO_AVAILABLE_ADDRESSES: entry("Unavailable", "The address pool is exhausted."),
  INVALID_PORT: entry("InvalidParameter", "The port mapping is invalid. See the message for details."),
  PORT_IN_USE: entry("Conflict", "The host port is already published or in use by another process."),
  PORTS_EXHAUSTED: entry("Unavailable", "All host ports in the range are in use."),
  HOST_ADDRESS_MISSING: entry(
    "Unavailable",
    "The port cannot be published because the requested address is not assigned to the host.",
  ),
  NETWORK_NOT_FOUND: entry("NotFound", "No network has this name or ID."),
  NETWORK_EXISTS: entry("Conflict", "A network with this name already exists."),
  NETWORK_HAS_ENDPOINTS: entry("Forbidden", "The network still has endpoints. Delete them first."),
  NETWORK_FULL: entry("Forbidden", "The network has reached its driver's endpoint limit."),
  NETWORK_UNREACHABLE: entry(
    "Forbidden",
    "The network cannot be exposed because it is not reachable from the host.",
  ),
  RESOLVED: entry(
    "Unavailable",
    "weft could not register its DNS domain with systemd-resolved. The message includes the resolvectl output.",
  ),
  NETWORK_PREDEFINED: entry(
    "Forbidden",
    "The network is predefined (bridge, host or none), or its driver allows only one network. It cannot be recreated or removed.",
  ),
  NETWORK_CONFIG: entry(
    "Forbidden",
    "The configuration network is still in use, or the option is not supported on configuration networks or networks created from them.",
  ),
  NETWORK_SCOPE: entry(
    "Forbidden",
    "The driver does not support the requested scope (single host or cluster).",
  ),
  BRIDGE_NAME_IN_USE: entry("Forbidden", "Another network uses the same bridge name."),
  PARENT_MISSING: entry("NotFound", "The network's parent interface does not exist on the host."),
  PARENT_DOWN: entry("Conflict", "The network's parent interface is down. Bring it up first."),
  PARENT_IN_USE: entry(
    "Forbidden",
    "The parent interface is in use by another network or a bridge and cannot be shared with this network.",
  ),
  PARENT_HAS_ADDRESSES: entry(
    "Conflict",
    "The parent interface has addresses that the host would lose if the interface were added to the network's bridge or given to a container in passthru mode.",
  ),
  ENDPOINT_NOT_FOUND: entry("NotFound", "The network has no endpoint with this name or ID."),
  ENDPOINT_EXISTS: entry("Forbidden", "The network already has an endpoint with this name."),
  ENDPOINT_JOINED: entry("Forbidden", "The endpoint is connected to a sandbox."),
  ENDPOINT_NOT_JOINED: entry("InvalidParameter", "The endpoint is not connected to a sandbox."),
  SANDBOX_NOT_FOUND: entry("NotFound", "No sandbox has this name or ID."),
  SANDBOX_EXISTS: entry("Conflict", "A sandbox for this container already exists."),
  CONTAINER_NOT_FOUND: entry("NotFound", "No container has this name or ID."),
  CONTAINER_EXISTS: entry("Conflict", "Another container already uses this name or network namespace."),
  CONTAINER_RUNNING: entry("Conflict", "The container is running. Stop it first."),
  CONTAINER_NOT_RUNNING: entry("Conflict", "The container is not running."),
  NO_LOGS: entry("NotFound", "The container has no logs because it has never been started."),
  ENGINE_OWNED: entry(
    "Conflict",
    "The container belongs to another engine. The message shows the command to run.",
  ),
  NO_COMMAND: entry("Conflict", "The sandbox was created without a command."),
  INTERFACE_NAME_IN_USE: entry("Conflict", "The container already has an interface with this name."),
  DRIVER_NOT_FOUND: entry(
    "NotFound",
    "No driver or plugin has this name. The message lists the available drivers and the plugin search paths.",
  ),
  INVALID_DRIVER_RESPONSE: entry(
    "Internal",
    "A driver returned a response that violates the driver contract.",
  ),
  PLUGIN_UNREACHABLE: entry(
    "Unavailable",
    "The network's plugin is not running or timed out. Start it and try again. Deletions are retried automatically.",
  ),
  OBJECT_CONFLICT: entry(
    "Conflict",
    "Two networks or containers require conflicting settings for the same kernel object.",
  ),
  CONTROLLER_RUNNING: entry(
    "Conflict",
    "Another controller is already using this host namespace or root directory.",
  ),
  CONTROLLER_CLOSED: entry("Unavailable", "The controller is closed."),
  SCHEMA_NEWER: entry(
    "Unavailable",
    "The store or backup was written by a newer version of weft. Use that version or later.",
  ),
  SCHEMA_TOO_OLD: entry(
    "Unavailable",
    "The store or backup was written by a development build that is too old to migrate. It was not changed. Use the build that wrote it.",
  ),
  STORE: entry("Unavailable", "The store cannot be read or written. See the message for details."),
  DISK_FULL: entry(
    "Unavailable",
    "The disk that holds the root directory is full. The change was rejected and no data was lost. Free up disk space and try again.",
  ),
  FILE_EXISTS: entry("Conflict", "The destination file already exists. Choose another name."),
  INVALID_COMMAND: entry(
    "InvalidParameter",
    "The container cannot start because its executable, user, working directory or rootfs does not exist. See the message for details.",
  ),
  COMMAND_NOT_FOUND: entry("InvalidParameter", "The executable or its interpreter was not found."),
  COMMAND_NOT_EXECUTABLE: entry(
    "InvalidParameter",
    "The file exists, but its permissions or the kernel prevent it from being executed.",
  ),
  INVALID_CAPABILITY: entry(
    "InvalidParameter",
    "The capability is unknown, or weft does not have it and cannot grant it to a container.",
  ),
  INVALID_SIGNAL: entry("InvalidParameter", "The value is not a valid signal name or number."),
  LAUNCH: entry(
    "Internal",
    "The OCI runtime could not create the container. The message contains the runtime's error.",
  ),
  RUNTIME_MISSING: entry(
    "Unavailable",
    "A binary required to run containers is not installed or is too old. See the message for its name. Networking works without it.",
  ),
  TABLE_FULL: entry(
    "Unavailable",
    "The node has reached the maximum number of gossip entries on this network.",
  ),
  KERNEL: entry(
    "Internal",
    "The kernel rejected a request. The message includes the request, the object and the errno.",
  ),
  FEATURE_MISSING: entry(
    "NotImplemented",
    "A required kernel feature is missing, or the CPU is not supported. The message identifies the kernel module or CPU.",
  ),
  GOSSIP_UNREACHABLE: entry("Unavailable", "The node cannot listen on its gossip port."),
  INVALID_JOIN_TOKEN: entry(
    "InvalidParameter",
    "The join token is incomplete or was created by a newer version of weft. Copy the token again, or upgrade weft.",
  ),
  JOIN_TOKEN_REJECTED: entry(
    "Forbidden",
    "The join token is unknown, revoked, expired or already used. Get a new one from a manager.",
  ),
  IMAGE_NOT_FOUND: entry("NotFound", "No image on this host has this name or ID. Pull it first."),
  IMAGE_IN_USE: entry("Conflict", "The image is in use by a container. Remove the container first."),
  BUILD_FAILED: entry(
    "Conflict",
    "Docker or Podman could not build or export a service's image. Nothing was deployed.",
  ),
  IMAGE_UNAVAILABLE: entry(
    "Unavailable",
    "The image is corrupt or cannot be retrieved from the registry or archive. See the message for details.",
  ),
  LOGIN_FAILED: entry("Forbidden", "The registry is unreachable or rejected the credentials."),
  VOLUME_NOT_FOUND: entry("NotFound", "The host has no volume with this name."),
  VOLUME_EXISTS: entry(
    "Conflict",
    "A volume with this name already exists on the host with different options, or has data that would be overwritten.",
  ),
  VOLUME_IN_USE: entry(
    "Conflict",
    "A container or service is using the volume or directory, so it cannot be removed or get another writer.",
  ),
  VOLUME_CONFLICT: entry(
    "Conflict",
    "The request would separate a service from its data, or the volume exists on multiple nodes and you must specify one.",
  ),
  VOLUME_NOT_MOVING: entry("Conflict", "There is no volume move to cancel. It may have just finished."),
  VOLUME_COPY_FAILED: entry(
    "Unavailable",
    "A volume could not be archived, extracted or verified. Existing data is unchanged.",
  ),
  VOLUME_UNAVAILABLE: entry("Unavailable", "The kernel cannot mount the volume. Check its options."),
  POLICY_NOT_FOUND: entry("NotFound", "No policy with this name exists on this host or in its cluster."),
  POLICY_REJECTED: entry(
    "Conflict",
    "A policy cannot be enforced on its network, or the change would fail a policy test. `details.problems` lists all the reasons, and `details.parts` the policy section behind each.",
  ),
  SECRET_NOT_FOUND: entry("NotFound", "No secret or config has this name or ID."),
  SECRET_EXISTS: entry("Conflict", "A secret or config with this name already exists."),
  SECRET_IN_USE: entry(
    "Conflict",
    "The secret or config is in use by a service. Remove it from the service first.",
  ),
  WEBHOOK_NOT_FOUND: entry("NotFound", "No webhook has this name."),
  WEBHOOK_EXISTS: entry("Conflict", "A webhook with this name already exists."),
  WEBHOOK_FAILED: entry(
    "Unavailable",
    "The webhook's receiver is unreachable or did not accept the request.",
  ),
  ENGINE_NOT_FOUND: entry("NotFound", "The container engine has not been added to weft."),
  ENGINE: entry(
    "Unavailable",
    "Docker or Podman is unavailable or rejected the request. The message includes the engine's error.",
  ),
  MANAGER_UNREACHABLE: entry(
    "Unavailable",
    "No cluster manager is reachable at this address, or the request timed out. See the message for details.",
  ),
  CERTIFICATE_REJECTED: entry("Forbidden", "The peer has no certificate from this cluster."),
  CERTIFICATE_EXPIRED: entry(
    "Forbidden",
    "The node's certificate expired while it was down. Run `weft cluster join` with a token to renew it.",
  ),
  CERTIFICATE_REPLACED: entry(
    "Forbidden",
    "The node's certificate was renewed, and the old one is no longer valid. If the node did not request the renewal, its key has been stolen.",
  ),
  QUOTA_EXCEEDED: entry("Unavailable", "The node has exceeded its quota for a shared cluster resource."),
  IN_CLUSTER: entry("Conflict", "The node is already part of a cluster. Leave that cluster first."),
  NOT_IN_CLUSTER: entry("Conflict", "The host is not part of a cluster. Create or join one first."),
  CLUSTER_IN_USE: entry("Conflict", "The node still depends on its cluster. Use --force to leave anyway."),
  CLUSTER_FULL: entry(
    "Conflict",
    "The cluster has reached its node limit. Remove nodes that no longer exist.",
  ),
  NOT_A_MANAGER: entry("Forbidden", "This operation requires a manager, but the node is a worker."),
  NO_QUORUM: entry(
    "Unavailable",
    "The manager cannot reach a majority of managers, so the cluster cannot accept changes. Run `weft doctor` for recovery steps.",
  ),
  ETCD_FULL: entry(
    "Unavailable",
    "etcd has reached its storage quota, and automatic compaction has not freed enough space. Free up disk space on the managers. If the error persists, run `weft cluster backup`, stop weft on the other managers, and run `weft cluster restore`.",
  ),
  NODE_UNREACHABLE: entry(
    "Unavailable",
    "A node is not responding, or can only be queried from a manager. See the message for details.",
  ),
  KEY_ROTATION_IN_PROGRESS: entry("Conflict", "A key rotation is already in progress. Try again later."),
  TASK_KILLED: entry("Conflict", "A task with writable storage was killed while it was still shutting down."),
  TASK_NOT_FOUND: entry("NotFound", "No task has this name or ID."),
  TASK_NOT_RUNNING: entry("Conflict", "The task is not running, or the service has no running tasks."),
  CONNECTION_FAILED: entry(
    "Unavailable",
    "The container did not accept a forwarded connection. See the message for details.",
  ),
  SERVICE_NOT_FOUND: entry("NotFound", "No service has this name or ID."),
  SERVICE_EXISTS: entry("Conflict", "A service with this name already exists."),
  SERVICE_CHANGED: entry("Conflict", "The service was modified concurrently. Try again."),
  JOB_RUNNING: entry("Conflict", "The scheduled job is already running."),
  STACK_NOT_FOUND: entry("NotFound", "No services or networks belong to this stack."),
  TRAEFIK_CONFLICT: entry(
    "Conflict",
    "Another service already has this Traefik name, or serves these requests.",
  ),
  TRAEFIK_UNROUTABLE: entry("Conflict", "Traefik would drop a service's router. The message names the edit."),
  NODE_NOT_FOUND: entry("NotFound", "No node has this name or ID."),
  NODE_IN_USE: entry(
    "Conflict",
    "The node is not down, or it is the node handling the request. Have it leave the cluster first.",
  ),
  NODE_REMOVED: entry(
    "Forbidden",
    "The node was removed from the cluster. Rejoin the cluster to use it again.",
  ),
  INCOMPATIBLE_PEER: entry(
    "Forbidden",
    "The node and the manager run weft versions that have different cluster protocols. Upgrade the older one.",
  ),
  UPGRADE_PENDING: entry(
    "Unavailable",
    "The nodes run weft versions with different protocols, so deploys are paused. Nothing was changed. Upgrade the nodes that `weft status` lists.",
  ),
  NODE_CLONED: entry(
    "Forbidden",
    "This host's store was copied from another node that is still running. Force this host to leave the cluster, then rejoin.",
  ),
  DAEMON_REPLACED: entry(
    "Conflict",
    "A newer daemon has taken over this node's identity. If the original daemon is still running, it reclaims the identity automatically and the newer one is treated as a clone.",
  ),
  LAB_EXISTS: entry("Conflict", "A lab already exists. Remove it first, or use another directory."),
  LAB_NOT_FOUND: entry("NotFound", "The lab does not exist, or has no node with this name."),
  LAB_STOPPED: entry(
    "Conflict",
    "The lab's nodes stopped when the machine rebooted. Remove the lab and create a new one.",
  ),
  TEARDOWN: entry(
    "Internal",
    "Some objects could not be removed, or a failed change could not be rolled back. The message lists all errors.",
  ),
  INVALID_REQUEST: entry(
    "InvalidParameter",
    "The request has a missing, unknown or invalid field. See the message for details.",
  ),
  ROUTE_NOT_FOUND: entry("NotFound", "The API path does not exist. GET /v1/openapi.json lists all paths."),
  METHOD_NOT_ALLOWED: entry(
    "InvalidParameter",
    "The path does not support this HTTP method. The Allow response header lists the supported methods. Status 405.",
  ),
  UNSUPPORTED_MEDIA_TYPE: entry(
    "InvalidParameter",
    "The request body must have the content type application/json. Status 415.",
  ),
  BODY_TOO_LARGE: entry("InvalidParameter", "The request body exceeds 1 MiB. Status 413."),
  HEADERS_TOO_LARGE: entry("InvalidParameter", "The request headers exceed 16 KiB. Status 431."),
  REQUEST_TIMEOUT: entry(
    "InvalidParameter",
    "The client did not send the complete request in time (10s for the headers, 30s for the body). Status 408.",
  ),
  TOO_MANY_CONNECTIONS: entry(
    "Unavailable",
    "The daemon has reached its maximum number of connections. Try again later.",
  ),
  SOCKET_IN_USE: entry("Conflict", "Another daemon is already listening on the socket."),
  INVALID_SOCKET_PATH: entry(
    "InvalidParameter",
    "The daemon cannot create its socket because the path is too long, the directory does not exist, or another file already exists there.",
  ),
  DAEMON_UNREACHABLE: entry(
    "Unavailable",
    "No daemon is listening on the socket. Start it with `weft up` or through systemd, or select a remote host with `weft context use`.",
  ),
  DAEMON_FORBIDDEN: entry(
    "Forbidden",
    "The user does not have permission to access the daemon socket. Run as root, or add the user to the socket's group.",
  ),
  READ_ONLY: entry(
    "Forbidden",
    "The user has read-only access, and the request would make a change, send traffic or reveal a setting. Run as root, or add the user to the `weft` group.",
  ),
  SSH_FAILED: entry(
    "Unavailable",
    "SSH could not log in to the host or run weft there, or the connection was lost. The message includes the SSH error.",
  ),
  HOST_SETUP: entry(
    "Unavailable",
    "Installing or starting weft on a host failed during `weft node add` or `weft node upgrade`. Fix the problem and run the command again.",
  ),
  RESPONSE_LOST: entry(
    "Unavailable",
    "The connection closed before a response arrived. The operation may or may not have completed.",
  ),
  INVALID_RESPONSE: entry(
    "Internal",
    "The client cannot parse the daemon's response. The daemon may be running a different version.",
  ),
  ABORTED: entry("Unavailable", "The operation was canceled by the caller's AbortSignal."),
  INVALID_CONFIG: entry(
    "InvalidParameter",
    "The daemon's configuration file has an unknown key or an invalid value.",
  ),
  DIRECTORY_NOT_OWNED: entry(
    "Forbidden",
    "The directory was not removed because it contains files that do not belong to weft.",
  ),
  EVENTS_LOST: entry(
    "Unavailable",
    "The requested events are no longer available. List the objects again, then subscribe to new events.",
  ),
  INTERNAL: entry("Internal", "This is a bug in weft. Please report it and include the error message."),
} as const satisfies Readonly<Record<string, CatalogEntry>>;

/** A stable error code, a key of {@link errorCatalog}. */
export type ErrorCode = keyof typeof errorCatalog;
