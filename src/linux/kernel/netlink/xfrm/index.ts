/** Manages IPsec states (SAs) and policies over XFRM netlink; see include/uapi/linux/xfrm.h. */
export * from "./policy.ts";
export * from "./state.ts";
