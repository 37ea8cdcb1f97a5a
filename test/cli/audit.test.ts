import { publish } from "../server/dead-letters/poison.ts";
import { describeAudit } from "./audit.ts";

describeAudit(async (weir, partition) => {
  const record = { partition, value: Buffer.from("no event") };
  await publish(weir, [record, record]);
  return 0;
});
