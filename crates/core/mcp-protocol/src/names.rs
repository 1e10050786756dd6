//! The method names, `_meta` keys and error codes that the specification defines.

/// JSON-RPC error codes.
pub mod code {
    /// The body is not valid JSON.
    pub const PARSE_ERROR: i64 = -32700;
    /// The body is not a valid JSON-RPC message.
    pub const INVALID_REQUEST: i64 = -32600;
    /// The method does not exist.
    pub const METHOD_NOT_FOUND: i64 = -32601;
    /// A parameter is invalid, or specifies an unknown tool, prompt or resource.
    pub const INVALID_PARAMS: i64 = -32602;
    /// The server failed.
    pub const INTERNAL_ERROR: i64 = -32603;
    /// A required header is missing or differs from the body.
    pub const HEADER_MISMATCH: i64 = -32020;
    /// The request needs a capability that the client did not declare.
    pub const MISSING_CAPABILITY: i64 = -32021;
    /// The server does not support the requested revision.
    pub const UNSUPPORTED_VERSION: i64 = -32022;
    /// The resource does not exist. Modern revisions use [`INVALID_PARAMS`] instead.
    pub const LEGACY_RESOURCE_NOT_FOUND: i64 = -32002;
    /// The user must open a URL first. Only revision 2025-11-25 has this code.
    pub const LEGACY_URL_ELICITATION: i64 = -32042;
}

/// Method names.
pub mod method {
    /// Starts the legacy handshake.
    pub const INITIALIZE: &str = "initialize";
    /// Completes the legacy handshake.
    pub const INITIALIZED: &str = "notifications/initialized";
    /// Returns a modern server's revisions and capabilities.
    pub const DISCOVER: &str = "server/discover";
    /// Checks that a legacy peer responds.
    pub const PING: &str = "ping";
    /// Lists tools.
    pub const TOOLS_LIST: &str = "tools/list";
    /// Calls a tool.
    pub const TOOLS_CALL: &str = "tools/call";
    /// Lists prompts.
    pub const PROMPTS_LIST: &str = "prompts/list";
    /// Returns a prompt.
    pub const PROMPTS_GET: &str = "prompts/get";
    /// Lists resources.
    pub const RESOURCES_LIST: &str = "resources/list";
    /// Returns a resource.
    pub const RESOURCES_READ: &str = "resources/read";
    /// Lists resource templates.
    pub const RESOURCE_TEMPLATES_LIST: &str = "resources/templates/list";
    /// Subscribes a legacy session to a resource.
    pub const RESOURCES_SUBSCRIBE: &str = "resources/subscribe";
    /// Ends a legacy session's subscription to a resource.
    pub const RESOURCES_UNSUBSCRIBE: &str = "resources/unsubscribe";
    /// Suggests values for an argument.
    pub const COMPLETE: &str = "completion/complete";
    /// Sets the log level of a legacy session.
    pub const SET_LOG_LEVEL: &str = "logging/setLevel";
    /// Opens a modern stream of change notifications.
    pub const LISTEN: &str = "subscriptions/listen";
    /// Cancels a legacy request.
    pub const CANCELLED: &str = "notifications/cancelled";
    /// Reports the progress of a request.
    pub const PROGRESS: &str = "notifications/progress";
    /// Carries a log message.
    pub const LOG_MESSAGE: &str = "notifications/message";
    /// Requests input from the user.
    pub const ELICIT: &str = "elicitation/create";
}

/// The keys of `_meta` that modern revisions reserve.
pub mod meta {
    /// The revision of a request.
    pub const PROTOCOL_VERSION: &str = "io.modelcontextprotocol/protocolVersion";
    /// The client's name and version.
    pub const CLIENT_INFO: &str = "io.modelcontextprotocol/clientInfo";
    /// The client's capabilities.
    pub const CLIENT_CAPABILITIES: &str = "io.modelcontextprotocol/clientCapabilities";
    /// The lowest level of log messages that the client requests.
    pub const LOG_LEVEL: &str = "io.modelcontextprotocol/logLevel";
    /// The server's name and version.
    pub const SERVER_INFO: &str = "io.modelcontextprotocol/serverInfo";
}

/// A paginated list that a server offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListKind {
    /// Tools.
    Tools,
    /// Prompts.
    Prompts,
    /// Resources.
    Resources,
    /// Resource templates.
    ResourceTemplates,
}

impl ListKind {
    /// Returns the list that `method` requests, or `None` for other methods.
    pub fn from_method(method: &str) -> Option<Self> {
        let all = [Self::Tools, Self::Prompts, Self::Resources, Self::ResourceTemplates];
        all.into_iter().find(|kind| kind.method() == method)
    }

    /// Returns the method that requests the list.
    pub fn method(self) -> &'static str {
        match self {
            Self::Tools => method::TOOLS_LIST,
            Self::Prompts => method::PROMPTS_LIST,
            Self::Resources => method::RESOURCES_LIST,
            Self::ResourceTemplates => method::RESOURCE_TEMPLATES_LIST,
        }
    }

    /// Returns the member of the result that contains the items.
    pub fn member(self) -> &'static str {
        match self {
            Self::Tools => "tools",
            Self::Prompts => "prompts",
            Self::Resources => "resources",
            Self::ResourceTemplates => "resourceTemplates",
        }
    }

    /// Returns the member that identifies an item.
    pub fn identifier(self) -> &'static str {
        match self {
            Self::Tools | Self::Prompts => "name",
            Self::Resources => "uri",
            Self::ResourceTemplates => "uriTemplate",
        }
    }
}
