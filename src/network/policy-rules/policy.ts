// The policy schema, shared by policy files, the HTTP API and stored records.

import { z } from "zod";
import { containsPrefix, messageOf } from "../../core/index.ts";
import { parseBlock, parsePorts } from "./ranges.ts";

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
  .regex(/^[a-zA-Z0-9][\w.-]{0,254}$/, "it should be a name of letters, digits, _, . and -");

const Block = checkedBy(z.string(), parseBlock).meta({
  description: "A subnet such as 10.9.0.0/16, or one address.",
});

const NamePattern = z
  .string()
  .max(253)
  .regex(
    /^(\*|(\*\.)?([\w-]{1,63}\.)*[\w-]{1,63}\.?)$/,
    "it should be a name such as example.org or *.example.org, or *",
  )
  .refine((name) => !/^[\d.]+$/.test(name), "it is an address: write cidr in place of dns");

const Ports = checkedBy(
  z.union([z.number(), z.string()], "it should be a port, such as 80 or 53/udp"),
  parsePorts,
).meta({
  description: "A port or a range, with /tcp, /udp or /sctp. Default: TCP.",
});

const selectorKeys = {
  labels: z
    .record(z.string().min(1), z.string())
    .optional()
    .meta({ description: "The container has all these labels." }),
  service: Name.optional().meta({ description: "The container is a task of this service." }),
  stack: Name.optional().meta({ description: "The container is a task of this stack." }),
  container: Name.optional().meta({ description: "The container has this name." }),
};

/** Selects containers on a network. All keys must match, so `{}` selects every container. */
const Selector = z.strictObject(selectorKeys).meta({ id: "PolicySelector" });
export type Selector = z.infer<typeof Selector>;

/** The remote side of a connection: containers on the same network, a CIDR block, or a DNS name. */
export const PolicyPeer = z
  .strictObject({
    ...selectorKeys,
    cidr: Block.optional(),
    except: z.array(Block).optional().meta({ description: "Parts of cidr that are not meant." }),
    dns: NamePattern.optional().meta({
      description: "A name outside of weft. *.example.org is each name below example.org.",
    }),
  })
  .superRefine(({ cidr, except, dns, ...selector }, context) => {
    const reject = (message: string, ...path: (string | number)[]) =>
      context.addIssue({ code: "custom", message, path });
    const kinds = [cidr, dns, Object.keys(selector)[0]].filter((kind) => kind !== undefined);
    if (kinds.length > 1) reject("it mixes containers, cidr and dns: write an item for each");
    if (except !== undefined && cidr === undefined) reject("it needs cidr beside it", "except");
    for (const [at, part] of (except ?? []).entries())
      if (cidr !== undefined && isOutside(part, cidr)) reject(`${part} is no part of ${cidr}`, "except", at);
  })
  .meta({ id: "PolicyPeer" });
export type PolicyPeer = z.infer<typeof PolicyPeer>;

function isOutside(part: string, block: string): boolean {
  const areValid = Block.safeParse(part).success && Block.safeParse(block).success;
  return areValid && !containsPrefix(parseBlock(block), parseBlock(part));
}

/** DNS names cannot be clients, because their addresses are learned from a container's own lookups. */
const Client = PolicyPeer.superRefine(({ dns }, context) => {
  if (dns !== undefined)
    context.addIssue({ code: "custom", path: ["dns"], message: "only egress can have names: use cidr" });
});

/** An optional, non-empty list. Avoids the Kubernetes pitfall where an empty list allows everything. */
function nonEmpty<Item extends z.ZodType>(item: Item, description: string) {
  return z
    .array(item)
    .min(1, "it is empty: leave the key out to allow all, or remove the rule")
    .optional()
    .meta({ description });
}

const ports = nonEmpty(Ports, "Default: all ports and protocols, and ping.");

/** An assertion that a connection is allowed or denied. */
const PolicyTest = z
  .strictObject({
    from: Client.optional().meta({ description: "Default: the containers that the policy selects." }),
    to: PolicyPeer.optional().meta({ description: "Default: the containers that the policy selects." }),
    port: Ports.optional().meta({ description: "Default: a ping." }),
    expect: z.enum(["allow", "deny"], "it should be allow or deny"),
  })
  .meta({ id: "PolicyTest" });
export type PolicyTest = z.infer<typeof PolicyTest>;

/** Defines the inbound and outbound connections allowed for selected containers on a network. */
export const Policy = z
  .strictObject({
    name: Name,
    network: Name.meta({ description: "The name of a bridge or overlay network." }),
    select: Selector,
    mode: z.enum(["enforce", "audit"], "it should be enforce or audit").optional().meta({
      description:
        "With audit, everything passes, and `weft flows --denied` shows what would not. Default: enforce.",
    }),
    ingress: z
      .array(z.strictObject({ from: nonEmpty(Client, "Default: anybody."), ports }))
      .optional()
      .meta({ description: "With this key, the containers accept only what some policy's rule allows." }),
    egress: z
      .array(z.strictObject({ to: nonEmpty(PolicyPeer, "Default: anywhere."), ports }))
      .optional()
      .meta({ description: "With this key, the containers open only what some policy's rule allows." }),
    tests: z.array(PolicyTest).optional().meta({ description: "weft refuses each change that breaks one." }),
  })
  .refine(
    ({ ingress, egress }) => ingress !== undefined || egress !== undefined,
    "it has neither ingress nor egress: write ingress: [] to allow no client",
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
