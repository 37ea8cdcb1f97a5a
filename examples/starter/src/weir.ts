import { createWeirClient } from "@weir/sdk";

import { schemas } from "./schemas.ts";

const token = process.env.WEIR_TOKEN;
if (!token) throw new Error("WEIR_TOKEN is not set. For a local Weir, run: export WEIR_TOKEN=$(weir token)");

export const baseUrl = process.env.WEIR_URL ?? "http://127.0.0.1:8080";
export const weir = createWeirClient({ baseUrl, token, schemas });
