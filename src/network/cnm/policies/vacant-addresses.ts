import { contains, type IpAddress, lastAddress } from "../../../core/index.ts";
import { isLan } from "../../drivers/index.ts";
import { extraAddressesOf, localMembers } from "../plans/policies/members.ts";
import type { PlanView } from "../plans/view.ts";

/**
 * Returns a predicate for addresses that nothing has, given that no endpoint does. weft can tell only on an
 * overlay network, since other networks may have hosts that it doesn't manage.
 */
export function vacantAddresses(view: PlanView): (address: IpAddress) => boolean {
  const overlays = [...view.tables.networks.all()].filter((one) => one.driver === "overlay" && !isLan(one));
  const subnets = overlays.flatMap(({ pools }) => pools.map(({ pool }) => pool));
  const claimed = overlays.flatMap(({ id }) =>
    localMembers(view, id).flatMap(({ local }) => extraAddressesOf(local.sandbox)),
  );
  // A subnet's last address is for broadcasts.
  return (address) =>
    subnets.some((subnet) => contains(subnet, address) && address !== lastAddress(subnet)) &&
    !claimed.some((subnet) => contains(subnet, address));
}
