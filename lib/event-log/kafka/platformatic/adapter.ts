import { type Adapter } from "../adapter.ts";
import { openAdminSession } from "./admin-session.ts";
import { openMember } from "./group-member.ts";
import { openProduceSession } from "./produce-session.ts";

/** @platformatic/kafka 2.20.0, see docs/internals/decisions/kafka-client.md. */
export const adapter: Adapter = { openProduceSession, openMember, openAdminSession };
