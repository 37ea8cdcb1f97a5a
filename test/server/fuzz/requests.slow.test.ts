import { describeFuzzedRequests } from "./requests.ts";

describeFuzzedRequests(2_000);
