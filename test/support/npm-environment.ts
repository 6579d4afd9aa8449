/** Environment for npm downloads. Restores NODE_EXTRA_CA_CERTS, which scripts/test.mjs unsets. */
export const npmEnvironment = { NODE_EXTRA_CA_CERTS: process.env.WEFT_EXTRA_CA_CERTS, ...process.env };
