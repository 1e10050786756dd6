"""The fixed parts of the scenario: models, prices, parent teams, protected text and storage limits."""

import re

# Input and output prices in nano-USD per token. They all differ, so a charge for the wrong model cannot match.
PRICES = {
    "chat": (2_000, 8_000),
    "chat-mini": (1_000, 4_000),
    "flaky": (1_100, 3_000),
    "scarce": (700, 5_000),
    "claude-sonnet-5-5": (3, 5_000),
    "gpt": (2, 4_900),
    "listed": (130, 310),
}
# The model `listed` costs these multiples of its price in turn, which the gateway learns only from the catalog.
LIST_FACTORS = (4, 5, 15)
LIST_FACTOR_FILE = "list-factor"
LISTED_HOST = "api.groq.com"
TOOL_PRICE = 50_000_000
MCP_SERVERS = {"wiki": "modern", "tickets": "legacy"}
MAX_TOKENS = 32
INPUT_TOKENS = range(8, 16)
OUTPUT_TOKENS = range(8, MAX_TOKENS + 1)
SCARCE_SLOTS = 4
# The request rate of the target `provisioned`, and the model of the alias `best`. Each apply selects the next pair.
APPLIED = ((2, "chat"), (3, "chat-mini"))
SESSION_BUDGET = 250_000_000
# The provider responds slowly to a prompt with this text, so that the client can leave first.
SLOW_PROMPT = "Take your time."

# Each team's parent at the start. A parent precedes its subteams.
PARENTS = {"company": None, "products": "company", "operations": "company", "sales": "company"}
PARENT_TEAMS = tuple(PARENTS)
PARENTS |= {"search": "products", "support": "products", "labs": "products", "legal": "operations"}
PARENTS |= {"retail": "sales", "wholesale": "sales"}
MOVED_TEAM = "support"
NEW_PARENT = "operations"
# The credentials of the user whom the directory deactivates.
EMPLOYEE_CALLERS = ("employee", "MCP client")
NEW_NODES = (4, 5, 6)

# The manual promises 200 ms for a limit change, and a second for a model change. A request that was admitted before
# then also needs time to arrive.
CHANGE_SECONDS = 2
# The manual promises that a deactivation reaches all nodes within this time.
SCIM_SECONDS = 5

# Every name, tag, prompt and file of a team contains the team's canary.
CANARY = re.compile(r"canary[a-f]{10}")
REDACTED_EMAIL = "maria.keller@protected-clinic.org"
REDACTED_CARD = "4539 1488 0343 6467"
BLOCKED_TERM = "ORCHID-482913"
PROTECTED = re.compile(r"maria\.keller|protected-clinic|4539\D?1488|ORCHID-\d+")
PLACEHOLDER = re.compile(r"<(?:EMAIL|CARD)_[0-9a-f]+>")

# These are far below the defaults, so that the run reaches them and the gateway has to delete data.
JOURNAL_KEEP_MB = 4
CAPTURES_MB = 2
RESPONSE_CACHE_MB = 8
# The ledger keeps a row for each cached response until it expires, so a run must be much longer than this to level off.
RESPONSE_CACHE_SECONDS = 300
SNAPSHOT_ENTRIES = 2_000


def cost(model: str, input_tokens: int, output_tokens: int) -> int:
    return PRICES[model][0] * input_tokens + PRICES[model][1] * output_tokens


def models_file(provider: str) -> str:
    """Returns the file for the first `gateway config apply`. The first part of each URL's path names the target."""
    prices = "".join(
        f'[prices."{model}"]\ninput_nano_usd_per_1k = {1000 * price[0]}\noutput_nano_usd_per_1k = {1000 * price[1]}\n'
        for model, price in PRICES.items()
        if model != "listed"
    )
    return f"""
format = 2
[provider.local.chat]
targets = [
    {{ name = "provisioned", base_url = "{provider}/provisioned/v1", max_rps = {APPLIED[0][0]} }},
    {{ name = "on-demand", base_url = "{provider}/on-demand/v1" }},
]
[provider.local.chat-mini]
base_url = "{provider}/chat-mini/v1"
[provider.local.flaky]
base_url = "{provider}/flaky/v1"
fallback = ["chat-mini"]
[provider.local.scarce]
base_url = "{provider}/scarce/v1"
max_concurrent = {SCARCE_SLOTS}
[provider.local."claude-sonnet-5-5"]
dialect = "anthropic"
base_url = "{provider}/claude-sonnet-5-5/v1"
[provider.local.gpt]
api = "responses"
base_url = "{provider}/gpt/v1"
[provider.local.listed]
base_url = "https://{LISTED_HOST}/listed/v1"
api_key = "unused"
[aliases]
stable = "listed"
best = "{APPLIED[0][1]}"
{prices}"""
