// The tests of Consul's Go client that fail against `skein consul`.

/** Consul 1.7.3 fails these too. */
export const NEEDS_NEWER_SERVER = [
  "API_CatalogNodes",
  "API_AgentService",
  "API_AgentServiceSocket",
  "API_AgentServices_MultiPort",
];

/** The others, by reason. */
export const EXPECTED_FAILURES: Readonly<Record<string, readonly string[]>> = {
  "Service mesh is not supported.": [
    "API_CatalogServiceUnmanagedProxy",
    "API_CatalogConnect",
    "API_CatalogConnectNative",
    "API_CatalogConnect_Filter",
    "API_CatalogGatewayServices_Terminating",
    "API_CatalogGatewayServices_Ingress",
    "API_HealthConnect",
    "API_HealthConnect_Filter",
    "API_HealthIngress",
    "API_AgentServices_SidecarService",
    "API_AgentServices_ExternalConnectProxy",
    "API_AgentConnectCARoots_empty",
    "API_AgentConnectCARoots_list",
    "API_AgentConnectCALeaf",
    "API_AgentConnectAuthorize",
    "AgentService_Register_MeshGateway",
    "AgentService_Register_TerminatingGateway",
    "AgentService_ExposeChecks",
  ],
  "Their data includes a service of the mesh. The differential suite covers their endpoints.": [
    "API_CatalogNode",
    "API_CatalogNodeServiceList",
    "API_CatalogRegistration",
    "API_CatalogNodes_Filter",
    "API_CatalogService_Filter",
    "API_CatalogNode_Filter",
    "API_HealthNode_Filter",
    "API_HealthChecks_Filter",
    "API_HealthService_Filter",
    "API_HealthState_Filter",
  ],
  "The ACL API is not supported.": ["Agent_ServiceRegisterOpts_Token", "API_AgentUpdateToken"],
  "Script checks are not supported.": ["API_AgentScriptCheck", "API_AgentChecks_Docker"],
  "Transactions are supported only for keys.": ["API_ClientTxn", "API_ClientTxnWrite"],
  "There is no gossip protocol to join.": [
    "API_AgentMembersOpts",
    "API_AgentJoin",
    "API_AgentLeave",
  ],
  "They manage Consul's own process.": [
    "API_AgentHost",
    "API_AgentMetrics",
    "API_AgentReload",
    "API_AgentReload_MultiPort",
    "API_AgentMonitor",
    "API_AgentMonitorJSON",
  ],
  "A cached read is answered like any other, and reports no cache hit.": [
    "API_CatalogServiceCached",
  ],
};
