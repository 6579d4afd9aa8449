// The policy schema, shared by policy files, the HTTP API and stored records.

import { z } from "zod";
import { containsPrefix, messageOf, parseBlock } from "../../core/index.ts";
import { parsePorts } from "./ranges.ts";

/** Refines a schema with `parse`. Any error it throws becomes the validation message. */
function checkedBy<T>(schema: z.ZodType<T>, parse: (value: T) => unknown) {
  return schema.superRefine((value, context) => {
    try {
      parse(value);
    } catch (error) {
      context.addIssue({ code: "custom", message: messageOf(error) });
    }
  });
}

const Name = z
  .string()
  .regex(
    /^[a-zA-Z0-9][\w.-]{0,254}$/,
    "must start with a letter or digit and contain only letters, digits, _, . and -",
  );

const Block = checkedBy(z.string(), parseBlock).meta({
  description: "A subnet such as 10.9.0.0/16, or a single IP address.",
});

const NamePattern = z
  .string()
  .max(253)
  .regex(
    /^(\*|(\*\.)?([\w-]{1,63}\.)*[\w-]{1,63}\.?)$/,
    "must be a domain name such as example.org or *.example.org, or *",
  )
  .refine((name) => !/^[\d.]+$/.test(name), "use cidr instead of dns for an IP address");

const Ports = checkedBy(
  z.union([z.number(), z.string()], "must be a port, such as 80 or 53/udp"),
  parsePorts,
).meta({
  description: "A port or port range, optionally followed by /tcp, /udp or /sctp. Default: TCP.",
});

const selectorKeys = {
  labels: z
    .record(z.string().min(1), z.string())
    .optional()
    .meta({ description: "Matches containers that have all of these labels." }),
  service: Name.optional().meta({ description: "Matches containers that belong to this service." }),
  stack: Name.optional().meta({ description: "Matches containers that belong to this stack." }),
  container: Name.optional().meta({ description: "Matches the container with this name." }),
};

/** Selects containers on a network. All keys must match, so `{}` selects every container. */
const Selector = z.strictObject(selectorKeys).meta({ id: "PolicySelector" });
export type Selector = z.infer<typeof Selector>;

/** The remote side of a connection: containers on the same network, a CIDR block, or a DNS name. */
export const PolicyPeer = z
  .strictObject({
    ...selectorKeys,
    cidr: Block.optional(),
    except: z.array(Block).optional().meta({ description: "Subnets or addresses to exclude from cidr." }),
    dns: NamePattern.optional().meta({
      description: "An external domain name. *.example.org matches all subdomains of example.org.",
    }),
  })
  .superRefine(({ cidr, except, dns, ...selector }, context) => {
    const reject = (message: string, ...path: (string | number)[]) =>
      context.addIssue({ code: "custom", message, path });
    const kinds = [cidr, dns, Object.keys(selector)[0]].filter((kind) => kind !== undefined);
    if (kinds.length > 1)
      reject("container selectors, cidr and dns cannot be combined. Use a separate list item for each");
    if (except !== undefined && cidr === undefined) reject("can only be used with cidr", "except");
    for (const [at, part] of (except ?? []).entries())
      if (cidr !== undefined && isOutside(part, cidr)) reject(`${part} is not within ${cidr}`, "except", at);
  })
  .meta({ id: "PolicyPeer" });
export type PolicyPeer = z.infer<typeof PolicyPeer>;

function isOutside(part: string, block: string): boolean {
  const areValid = Block.safeParse(part).success && Block.safeParse(block).success;
  return areValid && !containsPrefix(parseBlock(block), parseBlock(part));
}

/** A traffic source. It can't be a DNS name, because names are matched only on outbound lookups. */
const Client = PolicyPeer.superRefine(({ dns }, context) => {
  if (dns !== undefined)
    context.addIssue({
      code: "custom",
      path: ["dns"],
      message: "DNS names are only supported for egress. Use cidr instead",
    });
});

/** An optional, non-empty list. Avoids the Kubernetes pitfall where an empty list allows everything. */
function nonEmpty<Item extends z.ZodType>(item: Item, description: string) {
  return z
    .array(item)
    .min(1, "must not be empty. Omit the key to allow everything, or remove the rule")
    .optional()
    .meta({ description });
}

const ports = nonEmpty(Ports, "Default: all ports and protocols, including ping.");

/** An assertion that a connection is allowed or denied. */
const PolicyTest = z
  .strictObject({
    from: Client.optional().meta({ description: "Default: the containers that the policy selects." }),
    to: PolicyPeer.optional().meta({ description: "Default: the containers that the policy selects." }),
    port: Ports.optional().meta({ description: "Port to test. If omitted, tests ping." }),
    expect: z.enum(["allow", "deny"], "must be allow or deny"),
  })
  .meta({ id: "PolicyTest" });
export type PolicyTest = z.infer<typeof PolicyTest>;

/** Defines the inbound and outbound connections allowed for selected containers on a network. */
export const Policy = z
  .strictObject({
    name: Name,
    network: Name.meta({ description: "The name of a bridge or overlay network." }),
    select: Selector,
    mode: z.enum(["enforce", "audit"], "must be enforce or audit").optional().meta({
      description:
        "In audit mode, the policy blocks nothing and `weft flows --denied` shows what it would deny. Default: enforce.",
    }),
    ingress: z
      .array(z.strictObject({ from: nonEmpty(Client, "Default: any source."), ports }))
      .optional()
      .meta({
        description: "If set, inbound connections are denied unless a rule in any policy allows them.",
      }),
    egress: z
      .array(z.strictObject({ to: nonEmpty(PolicyPeer, "Default: any destination."), ports }))
      .optional()
      .meta({
        description: "If set, outbound connections are denied unless a rule in any policy allows them.",
      }),
    tests: z
      .array(PolicyTest)
      .optional()
      .meta({ description: "Policy changes that fail any of these tests are rejected." }),
  })
  .refine(
    ({ ingress, egress }) => ingress !== undefined || egress !== undefined,
    "ingress or egress is required. Use ingress: [] to deny all inbound traffic",
  )
  .meta({ id: "Policy" });
export type Policy = z.infer<typeof Policy>;

/** Returns every peer in a policy's rules along with its path, such as `ingress.0.from.1`. */
export function peersOf({
  ingress = [],
  egress = [],
}: Policy): readonly { readonly peer: PolicyPeer; readonly path: string }[] {
  return [
    ...ingress.flatMap(({ from = [] }, rule) =>
      from.map((peer, at) => ({ peer, path: `ingress.${rule}.from.${at}` })),
    ),
    ...egress.flatMap(({ to = [] }, rule) =>
      to.map((peer, at) => ({ peer, path: `egress.${rule}.to.${at}` })),
    ),
  ];
}
