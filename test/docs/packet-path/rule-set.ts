import { runProgram } from "../../support/peers/programs.ts";

/** Lists an nftables table in the namespace at `netns` as a Markdown code block. */
export async function listing(netns: string, family: string, table: string): Promise<string> {
  const text = await runProgram(netns, "nft", ["--stateless", "list", "table", family, table]);
  return `\`\`\`\n${chainsFirst(text)}\n\`\`\``;
}

/**
 * Reorders `nft list table` output to put chains first, so that large sets don't bury them. Empty sets come
 * last, one per line.
 */
function chainsFirst(listing: string): string {
  const [head = "", ...rest] = listing.trimEnd().split("\n");
  const blocks = rest
    .slice(0, -1)
    .join("\n")
    .split(/\n\n(?=\t(?:set|map|chain) )/);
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
