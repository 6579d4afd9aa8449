import { z } from "zod";
import {
  compact,
  familyOf,
  isWeftError,
  messageOf,
  parseAddress,
  parseInterfaceAddress,
  parseMac,
  parsePrefix,
  WeftError,
} from "../../../core/index.ts";
import type { Driver, DriverState, EndpointResult, JoinResult } from "../../drivers/index.ts";
import type { CommitKind } from "../commit/commit.ts";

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

// Each schema's error message completes the sentence "driver D returned X from VERB, expected ...".

/** Applies a parser that throws, and reports its error as a validation issue. */
function parsedBy<In, Out>(input: z.ZodType<In>, expected: string, parse: (value: In) => Out) {
  return input.transform((value, context) => {
    try {
      return parse(value);
    } catch (error) {
      context.issues.push({ code: "custom", input: value, message: `${expected}: ${messageOf(error)}` });
      return z.NEVER;
    }
  });
}

function textOf<T>(parse: (text: string) => T) {
  return parsedBy(z.string("text"), "a valid value", parse);
}

function interfaceName(maxBytes: number) {
  const isValid = (name: string) =>
    /^[^\s/:]+$/u.test(name) && name !== "." && name !== ".." && Buffer.byteLength(name) <= maxBytes;
  return z.string("text").refine(isValid, `an interface name of 1 to ${maxBytes} bytes`);
}

const Addresses = z.array(textOf(parseInterfaceAddress), "a list of addresses");
const Families = z.array(z.literal([4, 6], "a family, 4 or 6"), "a list of families");
const Route = z
  .object({ destination: textOf(parsePrefix), gateway: textOf(parseAddress).optional() }, "a static route")
  .refine(
    ({ destination, gateway }) => gateway === undefined || familyOf(gateway) === familyOf(destination),
    "a static route with a gateway in the same address family",
  );

const NetworkResponse = parsedBy(
  z.looseObject({}, "an object"),
  "plain JSON",
  (state): DriverState => JSON.parse(JSON.stringify(state)),
);

const EndpointResponse = z.object(
  { addresses: Addresses.optional(), macAddress: textOf(parseMac).optional() },
  "an object",
);

const JoinResponse = z.object(
  {
    link: interfaceName(15).optional(),
    interfacePrefix: interfaceName(13).optional(),
    gateways: z.array(textOf(parseAddress), "a list of gateways").default([]),
    defaultOnLink: Families.optional(),
    advertised: Families.optional(),
    staticRoutes: z.array(Route, "a list of static routes").default([]),
    hostAddresses: Addresses.optional(),
    announced: z.record(z.string(), z.string("text"), "an object with string values").optional(),
    disableGatewayService: z.boolean("a boolean").default(false),
  },
  "an object",
);

/** Validates that a driver's createNetwork returned a JSON object. Throws INVALID_DRIVER_RESPONSE. */
export function parseNetworkResult(driver: Pick<Driver, "name">, result: unknown): DriverState {
  return parseResult(driver.name, "createNetwork", NetworkResponse, result);
}

/** Validates the result of a driver's createEndpoint. Throws INVALID_DRIVER_RESPONSE. */
export function parseEndpointResult(driver: Pick<Driver, "name">, result: unknown): EndpointResult {
  return compact(parseResult(driver.name, "createEndpoint", EndpointResponse, result));
}

/** Validates the result of a driver's join. Throws INVALID_DRIVER_RESPONSE. */
export function parseJoinResult(driver: Pick<Driver, "name">, result: unknown): JoinResult {
  return parseResult(driver.name, "join", JoinResponse, result);
}

function parseResult<T>(driver: string, verb: string, schema: z.ZodType<T>, result: unknown): T {
  const parsed = schema.safeParse(result, { reportInput: true });
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  throw new WeftError(
    "INVALID_DRIVER_RESPONSE",
    `driver ${driver} returned ${preview(issue?.input)} from ${verb}, expected ${issue?.message}`,
  );
}

function preview(value: unknown): string {
  const text = typeof value === "object" ? asJson(value) : String(value);
  return text.length > 100 ? `${text.slice(0, 100)}...` : text;
}

function asJson(value: unknown): string {
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return "a value that is not JSON-serializable";
  }
}

/**
 * Returns how to commit the record that announces a call to a driver. A plugin keeps its own state, so recovery must
 * know about a call that a crash interrupts. The built-in drivers keep none, which saves a disk write.
 */
export function writeAhead({ capabilities }: Driver): CommitKind {
  return capabilities.imperative ? "final" : "memory";
}
