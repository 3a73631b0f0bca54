// The .proto files as JSON, which build.js writes.

import type { INamespace } from "protobufjs";

export const DESCRIPTORS: INamespace;
