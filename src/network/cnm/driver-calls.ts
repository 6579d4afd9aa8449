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
} from "../../core/index.ts";
import { hostNetns, type NetnsRef } from "../../linux/kernel/index.ts";
import type {
  Driver,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  DriverState,
  EndpointResult,
  JoinResult,
  StaticRoute,
} from "../drivers/index.ts";
import type { EndpointRecord, JoinRecord, NetworkRecord, SandboxRecord } from "./records/records.ts";
import type { RootPaths } from "./records/root-dir.ts";

/** Caches the driver's view of each immutable record, since creating a network reads all of them. */
const views = new WeakMap<NetworkRecord, DriverNetwork>();

/** Returns the driver-facing view of a network record. */
export function driverNetwork(record: NetworkRecord): DriverNetwork {
  const known = views.get(record);
  if (known !== undefined) return known;
  const { id, name, options, internal, ipv4, ipv6, pools, answer: result = {} } = record;
  const view = { id, name, options, internal, ipv4, ipv6, pools, answer: result };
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
      throw new WeftError("ABORTED", `the request was aborted while calling ${verb} on driver ${name}`, {
        cause: error,
      });
    throw new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `driver ${name} failed during ${verb}: ${messageOf(error)}`,
      {
        cause: error,
      },
    );
  }
}

/** Validates that a driver's createNetwork returned a JSON object. Throws INVALID_DRIVER_RESPONSE. */
export function parseNetworkResult(driver: Pick<Driver, "name">, result: unknown): DriverState {
  const invalid = errorFactory(driver, "createNetwork");
  if (!isRecord(result)) throw invalid("an object", result);
  return readJson(result, invalid) as DriverState; // checked by isRecord() above
}

/** Validates the result of a driver's createEndpoint. Throws INVALID_DRIVER_RESPONSE. */
export function parseEndpointResult(driver: Pick<Driver, "name">, result: unknown): EndpointResult {
  const invalid = errorFactory(driver, "createEndpoint");
  if (!isRecord(result)) throw invalid("an object", result);
  const { addresses, macAddress } = result;
  return {
    ...(addresses === undefined ? {} : { addresses: interfaceAddresses(addresses, "addresses", invalid) }),
    ...(macAddress === undefined ? {} : { macAddress: read(macAddress, parseMac, invalid) }),
  };
}

/** Validates the result of a driver's join. Throws INVALID_DRIVER_RESPONSE. */
export function parseJoinResult(driver: Pick<Driver, "name">, result: unknown): JoinResult {
  const invalid = errorFactory(driver, "join");
  if (!isRecord(result)) throw invalid("an object", result);
  const { link, interfacePrefix, gateways = [], staticRoutes = [], disableGatewayService = false } = result;
  const { defaultOnLink, advertised, hostAddresses, announced } = result;
  const families = (given: unknown) =>
    list(given, "families", invalid).map((one) => readFamily(one, invalid));
  if (typeof disableGatewayService !== "boolean") throw invalid("a boolean", disableGatewayService);
  return {
    link: link === undefined ? undefined : interfaceName(link, 15, invalid),
    interfacePrefix: interfacePrefix === undefined ? undefined : interfaceName(interfacePrefix, 13, invalid),
    gateways: list(gateways, "gateways", invalid).map((one) => read(one, parseAddress, invalid)),
    ...(defaultOnLink === undefined ? {} : { defaultOnLink: families(defaultOnLink) }),
    ...(advertised === undefined ? {} : { advertised: families(advertised) }),
    staticRoutes: list(staticRoutes, "static routes", invalid).map((one) => staticRoute(one, invalid)),
    ...(hostAddresses === undefined
      ? {}
      : { hostAddresses: interfaceAddresses(hostAddresses, "host addresses", invalid) }),
    ...(announced === undefined ? {} : { announced: stringMap(announced, invalid) }),
    disableGatewayService,
  };
}

type ErrorFactory = (expected: string, actual: unknown) => WeftError;

function errorFactory({ name }: Pick<Driver, "name">, verb: string): ErrorFactory {
  return (expected, actual) =>
    new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `driver ${name} returned ${preview(actual)} from ${verb}, expected ${expected}`,
    );
}

function preview(value: unknown): string {
  const text = isRecord(value) || Array.isArray(value) ? asJson(value) : String(value);
  return text.length > 100 ? `${text.slice(0, 100)}...` : text;
}

function asJson(value: unknown): string {
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return "a value that is not JSON-serializable";
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function readJson(value: unknown, invalid: ErrorFactory): unknown {
  try {
    const copy: unknown = JSON.parse(JSON.stringify(value));
    return copy;
  } catch {
    throw invalid("plain JSON", value);
  }
}

function list(value: unknown, what: string, invalid: ErrorFactory): readonly unknown[] {
  if (!Array.isArray(value)) throw invalid(`a list of ${what}`, value);
  return value;
}

function read<T>(value: unknown, parse: (text: string) => T, invalid: ErrorFactory): T {
  if (typeof value !== "string") throw invalid("text", value);
  try {
    return parse(value);
  } catch (error) {
    if (!isWeftError(error)) throw error;
    throw new WeftError(
      "INVALID_DRIVER_RESPONSE",
      `${invalid("a valid value", value).message}: ${error.message}`,
      {
        cause: error,
      },
    );
  }
}

function interfaceAddresses(
  value: unknown,
  what: string,
  invalid: ErrorFactory,
): readonly InterfaceAddress[] {
  return list(value, what, invalid).map((one) => read(one, parseInterfaceAddress, invalid));
}

function stringMap(value: unknown, invalid: ErrorFactory): Readonly<Record<string, string>> {
  if (!isRecord(value) || Object.values(value).some((one) => typeof one !== "string"))
    throw invalid("an object with string values", value);
  return value as Readonly<Record<string, string>>; // checked above
}

function readFamily(value: unknown, invalid: ErrorFactory): Family {
  if (value === 4 || value === 6) return value;
  throw invalid("a family, 4 or 6", value);
}

function interfaceName(value: unknown, maxBytes: number, invalid: ErrorFactory): string {
  const fits = typeof value === "string" && /^[^\s/:]+$/u.test(value) && value !== "." && value !== "..";
  if (!fits || Buffer.byteLength(value) > maxBytes)
    throw invalid(`an interface name of 1 to ${maxBytes} bytes`, value);
  return value;
}

function staticRoute(value: unknown, invalid: ErrorFactory): StaticRoute {
  if (!isRecord(value)) throw invalid("a static route", value);
  const destination = read(value.destination, parsePrefix, invalid);
  const gateway = value.gateway === undefined ? undefined : read(value.gateway, parseAddress, invalid);
  if (gateway !== undefined && familyOf(gateway) !== familyOf(destination))
    throw invalid("a static route with a gateway in the same address family", value);
  return { destination, gateway };
}
