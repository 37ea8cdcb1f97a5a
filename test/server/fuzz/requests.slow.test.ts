import { describeFuzzedRequests } from "./requests.suite.ts";

describeFuzzedRequests(1_000);
