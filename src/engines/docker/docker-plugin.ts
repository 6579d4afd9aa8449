import { z } from "zod";
import type { DockerEndpoints } from "./docker-endpoints.ts";
import type { DockerIpam } from "./docker-ipam.ts";
import type { DockerNetworks } from "./docker-networks.ts";
import {
  AddressRequest,
  EndpointMessage,
  EndpointRequest,
  JoinRequest,
  NetworkMessage,
  NetworkRequest,
  PoolMessage,
  PoolRequest,
} from "./messages.ts";
import { method, type PluginMethod } from "./plugin-server.ts";
import { driverName } from "./sync-networks.ts";

/** A plugin method that always returns the same response. */
const constant = (response: object) => method(z.unknown(), () => response);

/**
 * Returns the Docker plugin's handlers. They must never call the Docker API, because Docker also invokes them
 * during its own startup, before the API is available.
 */
export function pluginMethods(
  networks: DockerNetworks,
  ipam: DockerIpam,
  endpoints: DockerEndpoints,
): Readonly<Record<string, PluginMethod>> {
  return {
    "Plugin.Activate": constant({ Implements: ["NetworkDriver", "IpamDriver"] }),

    "IpamDriver.GetCapabilities": constant({ RequiresMACAddress: false }),
    "IpamDriver.GetDefaultAddressSpaces": constant({
      LocalDefaultAddressSpace: driverName,
      GlobalDefaultAddressSpace: driverName,
    }),
    "IpamDriver.RequestPool": method(PoolRequest, (request) => ipam.requestPool(request)),
    "IpamDriver.ReleasePool": method(PoolMessage, ({ PoolID }) => ipam.releasePool(PoolID)),
    "IpamDriver.RequestAddress": method(AddressRequest, (request) => ipam.requestAddress(request)),
    "IpamDriver.ReleaseAddress": method(AddressRequest, (request) => ipam.releaseAddress(request)),

    "NetworkDriver.GetCapabilities": constant({ Scope: "local", ConnectivityScope: "local" }),
    "NetworkDriver.CreateNetwork": method(NetworkRequest, (request) => networks.create(request)),
    "NetworkDriver.DeleteNetwork": method(NetworkMessage, ({ NetworkID }) => networks.remove(NetworkID)),
    "NetworkDriver.CreateEndpoint": method(EndpointRequest, (request) => endpoints.create(request)),
    "NetworkDriver.Join": method(JoinRequest, (request) => endpoints.join(request)),
    "NetworkDriver.EndpointOperInfo": method(EndpointMessage, ({ EndpointID }) => endpoints.info(EndpointID)),
    "NetworkDriver.Leave": method(EndpointMessage, ({ EndpointID }) => endpoints.leave(EndpointID)),
    "NetworkDriver.DeleteEndpoint": method(EndpointMessage, ({ EndpointID }) => endpoints.delete(EndpointID)),

    // Docker calls these methods, but weft has nothing to do for them.
    "NetworkDriver.ProgramExternalConnectivity": constant({}),
    "NetworkDriver.RevokeExternalConnectivity": constant({}),
    "NetworkDriver.DiscoverNew": constant({}),
    "NetworkDriver.DiscoverDelete": constant({}),
  };
}
