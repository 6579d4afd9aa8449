import { runProgram } from "../../support/peers/programs.ts";

/** Lists the chains and sets of an nftables table whose names start with `prefix`, as a Markdown code block. */
export async function listing(netns: string, family: string, table: string, prefix = ""): Promise<string> {
  const text = await runProgram(netns, "nft", ["--stateless", "list", "table", family, table]);
  return `\`\`\`\n${chainsFirst(text, prefix)}\n\`\`\``;
}

/**
 * Reorders `nft list table` output to put chains first, so that large sets don't bury them. Empty sets come
 * last, one per line.
 */
function chainsFirst(listing: string, prefix: string): string {
  const [head = "", ...rest] = listing.trimEnd().split("\n");
  const blocks = rest
    .slice(0, -1)
    .join("\n")
    .split(/\n\n(?=\t(?:set|map|chain) )/)
    .filter((block) => block.split(" ")[1]?.startsWith(prefix));
  const isChain = (block: string) => block.startsWith("\tchain ");
  const isFilled = (block: string) => block.includes("elements = {");
  const chains = blocks.filter(isChain);
  const filled = blocks.filter((block) => !isChain(block) && isFilled(block));
  const empty = blocks.filter((block) => !isChain(block) && !isFilled(block)).map(onOneLine);
  return [head, [...chains, ...filled, ...(empty.length > 0 ? [empty.join("\n")] : [])].join("\n\n"), "}"]
    .join("\n")
    .replaceAll(/,\s+/g, ", ")
    .replaceAll("\t", "    ");
}

/** Collapses a set definition to one line, which is still valid nft syntax. */
function onOneLine(block: string): string {
  const [head = "", ...body] = block.split("\n").map((line) => line.trim());
  return `\t${head} ${body.slice(0, -1).join("; ")}; }`;
}
