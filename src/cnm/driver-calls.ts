import {
  type Family,
  familyOf,
  type InterfaceAddress,
  isWeftError,
  messageOf,
  parseAddress,
  parseInterfaceAddress,
  parseMac,
  parsePrefix,
  WeftError,
} from "../core/index.ts";
import type {
  Driver,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  EndpointAnswer,
  JoinAnswer,
  NetworkAnswer,
  StaticRoute,
} from "../drivers/index.ts";
import { hostNetns, type NetnsRef } from "../kernel/index.ts";
import type { EndpointRecord, JoinRecord, NetworkRecord, SandboxRecord } from "./records/records.ts";
import type { RootPaths } from "./records/root-folder.ts";

/** Cached because each new network needs a view of every other one. Records are immutable. */
const views = new WeakMap<NetworkRecord, DriverNetwork>();

/** Returns the driver-facing view of a network record. */
export function driverNetwork(record: NetworkRecord): DriverNetwork {
  const known = views.get(record);
  if (known !== undefined) return known;
  const { id, name, options, internal, ipv4, ipv6, pools, answer = {} } = record;
  const view = { id, name, options, internal, ipv4, ipv6, pools, answer };
  views.set(record, view);
  return view;
}

/** Returns the driver-facing view of an endpoint record, optionally with its sandbox's ports. */
export function driverEndpoint(record: EndpointRecord, ports?: SandboxRecord["ports"]): DriverEndpoint {
  const { id, name, options, macAddress } = record;
  const addresses = record.addresses.map(({ address }) => address);
  return { id, name, options, macAddress, addresses, ...(ports === undefined ? {} : { ports }) };
}

export function sandboxNetns(paths: RootPaths, sandbox: Pick<SandboxRecord, "id" | "hostNetns">): NetnsRef {
  return sandbox.hostNetns ? hostNetns : paths.netns(sandbox.id);
}

/** Returns the driver-facing view of a join: the sandbox and the endpoint's interface name. */
export function driverJoin(
  paths: RootPaths,
  sandbox: Pick<SandboxRecord, "id" | "hostNetns" | "ports">,
  { ifname, backend }: JoinRecord,
): DriverJoin {
  const publishes = sandbox.ports.length > 0 || backend !== undefined;
  return { sandboxId: sandbox.id, netns: sandboxNetns(paths, sandbox), ifname, publishes };
}

/**
 * Calls a driver. Errors other than WeftError are wrapped as ABORTED if the signal was aborted, and as
 * INVALID_DRIVER_RESPONSE otherwise, with the original error as the cause.
 */
export async function callDriver<T>(
  { name }: Pick<Driver, "name">,
  verb: string,
  call: () => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  try {
    return await call();
  } catch (error) {
    if (isWeftError(error)) throw error;
    if (signal?.aborted === true)
      throw new WeftError("ABORTED", `the request was aborted during ${verb} of driver ${name}`, {
        cause: error,
      });
    throw new WeftError("INVALID_DRIVER_RESPONSE", `driver ${name} failed at ${verb}: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

/** Validates that a driver's createNetwork returned a JSON object. Throws INVALID_DRIVER_RESPONSE. */
export function checkedNetworkAnswer(driver: Pick<Driver, "name">, answer: unknown): NetworkAnswer {
  const refuse = refusal(driver, "createNetwork");
  if (!isRecord(answer)) throw refuse("an object", answer);
  return readJson(answer, refuse) as NetworkAnswer; // checked by isRecord() above
}

/** Validates the result of a driver's createEndpoint. Throws INVALID_DRIVER_RESPONSE. */
export function checkedEndpointAnswer(driver: Pick<Driver, "name">, answer: unknown): EndpointAnswer {
  const refuse = refusal(driver, "createEndpoint");
  if (!isRecord(answer)) throw refuse("an object", answer);
  const { addresses, macAddress } = answer;
  return {
    ...(addresses === undefined ? {} : { addresses: interfaceAddresses(addresses, "addresses", refuse) }),
    ...(macAddress === undefined ? {} : { macAddress: read(macAddress, parseMac, refuse) }),
  };
}

/** Validates the result of a driver's join. Throws INVALID_DRIVER_RESPONSE. */
export function checkedJoinAnswer(driver: Pick<Driver, "name">, answer: unknown): JoinAnswer {
  const refuse = refusal(driver, "join");
  if (!isRecord(answer)) throw refuse("an object", answer);
  const { link, interfacePrefix, gateways = [], staticRoutes = [], disableGatewayService = false } = answer;
  const { defaultOnLink, advertised, hostAddresses, announced } = answer;
  const families = (given: unknown) => list(given, "families", refuse).map((one) => readFamily(one, refuse));
  if (typeof disableGatewayService !== "boolean") throw refuse("a boolean", disableGatewayService);
  return {
    link: link === undefined ? undefined : interfaceName(link, 15, refuse),
    interfacePrefix: interfacePrefix === undefined ? undefined : interfaceName(interfacePrefix, 13, refuse),
    gateways: list(gateways, "gateways", refuse).map((one) => read(one, parseAddress, refuse)),
    ...(defaultOnLink === undefined ? {} : { defaultOnLink: families(defaultOnLink) }),
    ...(advertised === undefined ? {} : { advertised: families(advertised) }),
    staticRoutes: list(staticRoutes, "static routes", refuse).map((one) => staticRoute(one, refuse)),
    ...(hostAddresses === undefined
      ? {}
      : { hostAddresses: interfaceAddresses(hostAddresses, "host addresses", refuse) }),
    ...(announced === undefined ? {} : { announced: stringMap(announced, refuse) }),
    disableGatewayService,
  };
}

type Refuse = (should: string, answered: unknown) => WeftError;

function refusal({ name }: Pick<Driver, "name">, verb: string): Refuse {
  return (should, answered) =>
    new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `driver ${name} answered ${shown(answered)} to ${verb} where it should be ${should}`,
    );
}

function shown(value: unknown): string {
  const text = isRecord(value) || Array.isArray(value) ? asJson(value) : String(value);
  return text.length > 100 ? `${text.slice(0, 100)}...` : text;
}

function asJson(value: unknown): string {
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return "something that JSON cannot carry";
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function readJson(value: unknown, refuse: Refuse): unknown {
  try {
    const copy: unknown = JSON.parse(JSON.stringify(value));
    return copy;
  } catch {
    throw refuse("plain JSON", value);
  }
}

function list(value: unknown, what: string, refuse: Refuse): readonly unknown[] {
  if (!Array.isArray(value)) throw refuse(`a list of ${what}`, value);
  return value;
}

function read<T>(value: unknown, parse: (text: string) => T, refuse: Refuse): T {
  if (typeof value !== "string") throw refuse("text", value);
  try {
    return parse(value);
  } catch (error) {
    if (!isWeftError(error)) throw error;
    throw new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `${refuse("something else", value).message}: ${error.message}`,
      {
        cause: error,
      },
    );
  }
}

function interfaceAddresses(value: unknown, what: string, refuse: Refuse): readonly InterfaceAddress[] {
  return list(value, what, refuse).map((one) => read(one, parseInterfaceAddress, refuse));
}

function stringMap(value: unknown, refuse: Refuse): Readonly<Record<string, string>> {
  if (!isRecord(value) || Object.values(value).some((one) => typeof one !== "string"))
    throw refuse("an object of texts", value);
  return value as Readonly<Record<string, string>>; // checked above
}

function readFamily(value: unknown, refuse: Refuse): Family {
  if (value === 4 || value === 6) return value;
  throw refuse("a family, 4 or 6", value);
}

function interfaceName(value: unknown, most: number, refuse: Refuse): string {
  const fits = typeof value === "string" && /^[^\s/:]+$/u.test(value) && value !== "." && value !== "..";
  if (!fits || Buffer.byteLength(value) > most)
    throw refuse(`an interface name of 1 to ${most} bytes`, value);
  return value;
}

function staticRoute(value: unknown, refuse: Refuse): StaticRoute {
  if (!isRecord(value)) throw refuse("a static route", value);
  const destination = read(value.destination, parsePrefix, refuse);
  const gateway = value.gateway === undefined ? undefined : read(value.gateway, parseAddress, refuse);
  if (gateway !== undefined && familyOf(gateway) !== familyOf(destination))
    throw refuse("a static route by a gateway of its own family", value);
  return { destination, gateway };
}
