import { describeFuzzedRequests } from "./requests.suite.ts";

describeFuzzedRequests(2_000);
