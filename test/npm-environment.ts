/** The variables for an npm that downloads. scripts/test.mjs hides NODE_EXTRA_CA_CERTS from the tests, but npm may need these CAs. */
export const npmEnvironment = { NODE_EXTRA_CA_CERTS: process.env.WEFT_EXTRA_CA_CERTS, ...process.env };
