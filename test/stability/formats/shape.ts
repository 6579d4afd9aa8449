// Describes a zod schema as one line for each field, such as `spec.Mounts[].Type: "bind" | "volume"`. Only names,
// types, optionality and enum values count. Descriptions, limits, refinements and field order don't.

import type { z } from "zod";
import {
  AddressText,
  IdText,
  InterfaceAddressText,
  MacText,
  PrefixText,
  plainSchemas,
} from "../../../src/core/store/index.ts";

/** The type at each path. */
export type Shape = Readonly<Record<string, string>>;

export interface ShapeOptions {
  /** Whether the value at a path is deliberately free-form. */
  readonly isFreeForm?: (path: string) => boolean;
  /** Whether to distinguish the objects that reject unknown fields. */
  readonly showsStrict?: boolean;
}

/** One thing that a value can be: the name of a type or literal, or a schema that has members or is opaque. */
type Alternative = string | z.ZodType;

const textTypes = new Map<z.ZodType, string>([
  [IdText, "ID"],
  [AddressText, "address"],
  [PrefixText, "subnet"],
  [InterfaceAddressText, "CIDR address"],
  [MacText, "MAC address"],
]);

/** Pseudo types of a field that may be absent. */
const absences = ["optional", "defaulted"];
const containers = ["object", "array", "tuple", "record"];

/** Whether a type from a {@link Shape} belongs to a field that may be absent. */
export function isOptional(type: string): boolean {
  return absences.some((word) => type.startsWith(`${word} `));
}

/** Whether `path` is a member of `ancestor`, at any depth. */
export function isWithin(path: string, ancestor: string): boolean {
  return path.startsWith(ancestor) && /^[.[{(]/.test(path.slice(ancestor.length));
}

/** Describes each schema under its name. Throws if part of one is opaque, since it could change unnoticed. */
export function shapeOf(
  schemas: Readonly<Record<string, z.ZodType | undefined>>,
  { isFreeForm = () => false, showsStrict = false }: ShapeOptions = {},
): Shape {
  const shape: Record<string, string> = {};
  const typeOf = (path: string, one: Alternative): string => {
    if (typeof one === "string") return one;
    if (isContainer(one)) return showsStrict && isStrict(one) ? "strict object" : one.def.type;
    if (isFreeForm(path)) return "anything";
    throw new Error(
      `cannot see into the ${one.def.type} schema at ${path}. Use a more specific schema, add it to plainSchemas in src/core/store/record-schema.ts, or list it as free-form in test/stability/formats`,
    );
  };
  const add = (path: string, schema: z.ZodType, ancestors: readonly z.ZodType[]) => {
    if (path in shape) throw new Error(`cannot tell the union's members apart at ${path}. Add a tag field`);
    const all = alternativesOf(schema);
    const types = new Set(all.map((one) => typeOf(path, one)));
    const absence = absences.filter((word) => types.delete(word)).at(-1);
    shape[path] = `${absence ? `${absence} ` : ""}${[...types].sort().join(" | ") || "never"}`;
    const variants = [...new Set(all.filter(isContainer))].filter((one) => !ancestors.includes(one));
    for (const variant of variants) {
      const base = variants.length === 1 ? path : `${path}(${labelOf(variant, variants)})`;
      if (base !== path) shape[base] = typeOf(path, variant);
      for (const [step, member] of membersOf(variant)) add(base + step, member, [...ancestors, variant]);
    }
  };
  for (const [name, schema] of Object.entries(schemas)) if (schema !== undefined) add(name, schema, []);
  return shape;
}

/** Flattens wrappers, pipes and unions. */
function alternativesOf(schema: z.ZodType): readonly Alternative[] {
  const { def } = schema;
  const plain = inherited(plainSchemas, schema);
  if (plain !== undefined) return alternativesOf(plain);
  switch (def.type) {
    case "string":
    case "number":
    case "boolean":
    case "null":
      return [def.type];
    case "template_literal":
      return ["string"];
    case "never":
      return [];
    case "undefined":
      return ["optional"];
    case "literal":
      return def.values.map((value) => JSON.stringify(value));
    case "enum":
      return schema.options.map((value) => JSON.stringify(value));
    case "optional":
      return ["optional", ...alternativesOf(def.innerType)];
    case "default":
    case "prefault":
    case "catch":
      return ["defaulted", ...alternativesOf(def.innerType)];
    case "nonoptional":
      return alternativesOf(def.innerType).filter((one) => one !== "optional");
    case "nullable":
      return ["null", ...alternativesOf(def.innerType)];
    case "readonly":
      return alternativesOf(def.innerType);
    case "lazy":
      return alternativesOf(schema._zod.innerType);
    case "union":
      return def.options.flatMap(alternativesOf);
    case "pipe": {
      // An opaque stage only checks or converts what the other stage describes.
      const stages = [def.in, def.out].map(alternativesOf);
      const visible = stages.filter((stage) =>
        stage.every((one) => typeof one === "string" || isContainer(one)),
      );
      return (visible.length > 0 ? visible : stages).flat();
    }
    default:
      return [inherited(textTypes, schema) ?? schema];
  }
}

/** Looks up a schema, or the one that it was derived from with a method such as `refine` or `meta`. */
function inherited<T>(map: Pick<WeakMap<z.ZodType, T>, "get">, schema: z.ZodType | undefined): T | undefined {
  return schema && (map.get(schema) ?? inherited(map, schema._zod.parent));
}

function isContainer(one: Alternative): one is z.ZodType {
  return typeof one !== "string" && containers.includes(one.def.type);
}

function isStrict({ def }: z.ZodType): boolean {
  return def.catchall?.def.type === "never";
}

/** Returns a container's members, each with the step that extends the container's path to it. */
function membersOf(container: z.ZodType): readonly (readonly [step: string, schema: z.ZodType])[] {
  const { def } = container;
  if (def.type === "array") return [["[]", def.element]];
  if (def.type === "record")
    return [[`{${alternativesOf(def.keyType).toSorted().join("|")}}`, def.valueType]];
  const [members, step, rest] =
    def.type === "tuple"
      ? [def.items.map((item, at) => [`[${at}]`, item]), "[]", def.rest]
      : [Object.entries(def.shape).map(([name, field]) => [`.${name}`, field]), "{string}", def.catchall];
  return rest && !isStrict(container) ? [...members, [step, rest]] : members;
}

/** Names a union's member by its tag or its required fields, so that an added optional field keeps the name. */
function labelOf(variant: z.ZodType, variants: readonly z.ZodType[]): string {
  if (variant.def.type !== "object") return variant.def.type;
  const objects = variants.filter(({ def }) => def.type === "object");
  const names = Object.keys(variant.def.shape).sort();
  const tag = names.find((name) => {
    const tags = objects.map(({ def }) => def.shape[name] && literalsOf(def.shape[name]));
    return tags.every(Boolean) && new Set(tags).size === objects.length;
  });
  if (tag !== undefined) return `${tag}=${literalsOf(variant.def.shape[tag])}`;
  const isRequired = (name: string) =>
    !alternativesOf(variant.def.shape[name]).some((one) => absences.includes(one));
  return names.filter(isRequired).join(",");
}

function literalsOf(schema: z.ZodType): string | undefined {
  if (!["literal", "enum"].includes(schema.def.type)) return undefined;
  return alternativesOf(schema).toSorted().join("|").replaceAll('"', "");
}
