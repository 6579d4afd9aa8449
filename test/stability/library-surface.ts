// Describes the types that users of the npm package see, by asking the compiler to resolve its declarations.
// Those omit members tagged as internal, because tsconfig.json sets `stripInternal`. Exports and members
// tagged as experimental are published but may change, so the description leaves them out too.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { isParameterDeclaration, ModifierFlags } from "typescript/ast";
import {
  API,
  type Checker,
  type Signature,
  SignatureKind,
  SymbolFlags,
  type Symbol as TsSymbol,
  type Type,
  TypeFlags,
} from "typescript/sync";
import { builtFile } from "../support/build.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { type Field, objectOf, type Shape, type Surface } from "./breaking-changes.ts";

/** Describes `weft` and `weft/client`. */
export function librarySurfaces(): Readonly<Record<"library" | "client", Surface>> {
  const { exports } = JSON.parse(readFileSync(join(repositoryDir(), "package.json"), "utf8"));
  const [library, client] = surfacesOf(
    [".", "./client"].map((name) => builtFile(relative("dist", exports[name].types))),
  );
  assert.ok(library && client);
  return { library, client };
}

/** Describes the exports of each declaration file. */
export function surfacesOf(files: readonly string[]): readonly Surface[] {
  const dir = mkdtempSync(join(tmpdir(), "weft-types-"));
  const api = new API({ cwd: dir });
  try {
    const config = join(dir, "tsconfig.json");
    const compilerOptions = { typeRoots: [join(repositoryDir(), "node_modules/@types")] };
    writeFileSync(
      config,
      JSON.stringify({
        extends: join(repositoryDir(), "tsconfig.json"),
        compilerOptions,
        files,
        include: [],
      }),
    );
    const { program, checker } =
      api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config) ??
      assert.fail(`cannot load ${config}`);
    return files.map((file) => {
      const source = program.getSourceFile(file) ?? assert.fail(`cannot read ${file}`);
      return new TypeReader(checker).read(
        checker.getSymbolAtLocation(source) ?? assert.fail(`${file} is not a module`),
      );
    });
  } finally {
    api.close();
    rmSync(dir, { recursive: true });
  }
}

class TypeReader {
  readonly #checker: Checker;
  readonly #definitions: Record<string, Shape> = {};
  readonly #references = new Map<Type, Shape>();

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  read(module: TsSymbol): Surface {
    const checker = this.#checker;
    const types: Record<string, Shape> = {};
    for (const symbol of checker
      .getExportsOfModule(module)
      .toSorted((a, b) => a.name.localeCompare(b.name))) {
      const target = this.#resolve(symbol);
      if (target.flags & SymbolFlags.Type && !this.#isExperimental(target))
        types[symbol.name] = this.#shape(checker.getDeclaredTypeOfSymbol(target), symbol.name);
    }
    const { properties: values = {} } = this.#object(
      checker.getTypeOfSymbol(module) ?? assert.fail(),
      "exports",
    );
    return { values, types, definitions: this.#definitions };
  }

  /** `path` is where the type was found. It names the definition of an anonymous type. */
  #shape(type: Type | undefined, path: string): Shape {
    assert.ok(type !== undefined && !type.isErrorType(), `cannot resolve the type of ${path}`);
    const known = this.#references.get(type);
    if (known !== undefined) return known;
    if (type.flags & (TypeFlags.Any | TypeFlags.Unknown | TypeFlags.Void)) return {};
    if (type.isLiteralType()) return { type: typeof type.value, const: String(type.value) };
    const declared = type.getAliasSymbol() ?? type.getSymbol();
    if (declared && this.#isExperimental(declared)) return { type: "object" };
    if (type.isTypeParameter()) return { type: "generic" };
    if (type.isUnionType())
      return this.#define(type, path, (name) => ({
        anyOf: type.getTypes().map((one) => this.#shape(one, name)),
      }));
    const isObject = type.isIntersectionType()
      ? type.getTypes().every((part) => part.isObjectType())
      : type.isObjectType();
    if (!isObject) return { type: this.#checker.typeToString(type) }; // a primitive, which may be branded
    const symbol = type.getSymbol();
    const isTuple = this.#checker.isTupleType(type);
    if (!isTuple && !(symbol && isNamed(symbol) && isExternal(symbol)))
      return this.#define(type, path, (name) => this.#object(type, name));
    // Types such as Promise and Duplex are identified by their name and type arguments.
    const typeArguments = type.isTypeReference() ? this.#checker.getTypeArguments(type) : [];
    const fields = typeArguments.map((one, i) => ({
      name: `<${i}>`,
      shape: this.#shape(one, path),
      isRequired: isTuple,
    }));
    return objectOf(fields, symbol?.name ?? "tuple");
  }

  #define(type: Type, path: string, describe: (name: string) => Shape): Shape {
    const symbol = type.getAliasSymbol() ?? type.getSymbol();
    const base =
      type.flags & TypeFlags.Boolean
        ? "boolean"
        : symbol && isNamed(symbol) && !isExternal(symbol)
          ? symbol.name
          : path;
    let name = base;
    for (let i = 2; name in this.#definitions; i++) name = `${base}#${i}`;
    this.#references.set(type, { $ref: name });
    this.#definitions[name] = {}; // reserves the name
    this.#definitions[name] = describe(name);
    return { $ref: name };
  }

  #object(type: Type, path: string): Shape {
    const checker = this.#checker;
    const members = checker
      .getPropertiesOfType(type)
      .filter((member) => isPublic(member) && !this.#isExperimental(member));
    const abstract = members
      .filter((member) => modifiersOf(member) & ModifierFlags.Abstract)
      .map(({ name }) => name);
    const fields = members.map((member): Field => {
      const name = member.name.replace(/@\d+$/, ""); // symbol keys end in an ID that varies between runs
      return {
        name,
        shape: this.#shape(checker.getTypeOfSymbol(member), `${path}.${name}`),
        isRequired: !(member.flags & SymbolFlags.Optional),
      };
    });
    const [index] = checker.getIndexInfosOfType(type);
    const object = {
      ...objectOf(fields),
      ...(index && { additionalProperties: this.#shape(index.valueType, `${path}.*`) }),
      ...(abstract.length > 0 && { abstract }),
    };
    const overloads = [SignatureKind.Call, SignatureKind.Construct]
      .flatMap((kind) => checker.getSignaturesOfType(type, kind))
      .map((signature) => ({ ...object, ...this.#function(signature, path) }));
    return overloads.length > 1 ? { anyOf: overloads } : (overloads[0] ?? object);
  }

  #function(signature: Signature, path: string): Shape {
    const parameters = signature.getParameters().map((parameter, i): Field => {
      const node = parameter.valueDeclaration?.resolve();
      const isOptional = node && isParameterDeclaration(node) && (node.questionToken ?? node.dotDotDotToken);
      return {
        name: `arg${i}`,
        shape: this.#shape(this.#checker.getTypeOfSymbol(parameter), `${path}.arg${i}`),
        isRequired: !isOptional,
      };
    });
    const returns = this.#shape(this.#checker.getReturnTypeOfSignature(signature), `${path}.result`);
    return { type: "function", parameters: objectOf(parameters), returns };
  }

  /** Follows a re-export to its declaration. */
  #resolve(symbol: TsSymbol): TsSymbol {
    return symbol.flags & SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol;
  }

  #isExperimental(symbol: TsSymbol): boolean {
    const tags = this.#checker.getJsDocTagsOfSymbol(this.#resolve(symbol));
    return tags.some(({ name }) => name === "experimental");
  }
}

function isNamed({ flags }: TsSymbol): boolean {
  return (flags & (SymbolFlags.Class | SymbolFlags.Interface | SymbolFlags.TypeAlias)) !== 0;
}

function isExternal({ declarations }: TsSymbol): boolean {
  return declarations.some(({ path }) => path.includes("/node_modules/"));
}

function isPublic(member: TsSymbol): boolean {
  if (member.name.includes("#") || member.flags & SymbolFlags.Prototype || isExternal(member)) return false;
  return !(modifiersOf(member) & (ModifierFlags.Private | ModifierFlags.Protected));
}

function modifiersOf({ valueDeclaration }: TsSymbol): number {
  const node = valueDeclaration?.resolve();
  return node && "modifierFlags" in node ? Number(node.modifierFlags) : 0;
}
