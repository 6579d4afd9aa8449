import { compact } from "../../../../../core/index.ts";
import { attribute, attributes, nested } from "../../attributes.ts";
import { bytes, type Codec, text, u32be, u64be } from "../../wire.ts";
import { exactly, expressionCodec, type Register, register, required, symbol } from "../codecs.ts";
import { type Counter, counterCodec, type Limit, limitCodec } from "./accounting.ts";

/**
 * Adds a register's value to a dynamic set. `update` also refreshes the timeout of an existing element. Rule
 * evaluation stops if the set is full or the element's limit is exceeded.
 */
export interface Dynset {
  readonly kind: "dynset";
  readonly set: string;
  readonly op: "add" | "update";
  readonly from: Register;
  /** A counter or rate limit. Each set element gets its own instance. */
  readonly inner?: Counter | Limit;
}

const named = <T>(data: Codec<T>) => attributes({ name: attribute(1, text), data: nested(2, data) });

/** Codec for per-element expressions. Decoding anything but a counter or limit throws RangeError. */
export const elementExpression: Codec<Counter | Limit> = {
  write(writer, data) {
    if (data.kind === "counter") named(counterCodec.codec).write(writer, { name: data.kind, data });
    else named(limitCodec.codec).write(writer, { name: data.kind, data });
  },
  read(buffer) {
    const { name, data = [] } = named(bytes).read(buffer);
    const found = [counterCodec, limitCodec].find((one) => one.name === name);
    if (found === undefined) throw new RangeError(`unknown expression ${name}`);
    return found.codec.read(Buffer.from(data));
  },
};

/** Codec for the NFTA_DYNSET_* attributes. */
export const dynsetCodec = expressionCodec(
  "dynset",
  exactly(
    {
      sreg: attribute(4, register),
      op: attribute(3, symbol({ add: 0, update: 1 })),
      set: attribute(1, text),
      timeout: attribute(6, u64be),
      inner: nested(7, elementExpression),
      flags: attribute(9, u32be),
    },
    { pad: 8 },
  ),
  (e: Dynset) => ({ sreg: e.from, op: e.op, set: e.set, inner: e.inner }),
  (wire): Dynset => {
    if (wire.timeout || wire.flags)
      throw new RangeError("per-rule dynset timeouts and flags are not supported");
    return {
      kind: "dynset",
      set: required(wire.set, "NFTA_DYNSET_SET_NAME"),
      op: required(wire.op, "NFTA_DYNSET_OP"),
      from: required(wire.sreg, "NFTA_DYNSET_SREG_KEY"),
      ...compact({ inner: wire.inner }),
    };
  },
);
