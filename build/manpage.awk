# Turns the help text of cobra or Go's flag package into a man page (see manpages.sh).

function text(s) {
    gsub(/\\/, "\\e", s)
    gsub(/-/, "\\-", s)
    gsub(/'/, "\\(aq", s)
    return "\\&" s
}
function add(s) { body[section] = body[section] s "\n" }
function item(term, meaning) { add(".TP\n\\fB" text(term) "\\fR" (meaning == "" ? "" : "\n" text(meaning))) }

BEGIN {
    section = "DESCRIPTION"
    heading["Usage:"] = "SYNOPSIS"
    heading["Aliases:"] = "ALIASES"
    heading["Examples:"] = "EXAMPLES"
    heading["Available Commands:"] = "COMMANDS"
    heading["Flags:"] = heading["Options:"] = "OPTIONS"
    heading["Global Flags:"] = "GLOBAL OPTIONS"
}
$0 in heading { section = heading[$0]; next }
/^Use ".*" for more information/ { next }
sub(/^Usage: /, "") { section = "SYNOPSIS" }
/^$/ {
    if (section == "DESCRIPTION") add(".PP")
    if (section == "SYNOPSIS") section = "DESCRIPTION"
    next
}
section == "DESCRIPTION" { add(/^[ \t]/ ? ".nf\n" text($0) "\n.fi" : text($0)); next }
{ sub(/^[ \t]+/, "") }
section == "COMMANDS" {
    command = $1
    sub(/^[^ ]+ +/, "")
    if (command != "help") item(name "-" command "(1)", $0)
    next
}
section ~ /OPTIONS/ && /^-/ {
    if (match($0, /   */)) item(substr($0, 1, RSTART - 1), substr($0, RSTART + RLENGTH))
    else item($0, "")
    next
}
{ add(text($0) "\n.br") }
END {
    print ".TH " toupper(name) " 1 \"\" \"" version "\" Keelstate\n.nh\n.ad l\n.SH NAME\n" name " \\- " text(summary)
    n = split("SYNOPSIS,DESCRIPTION,ALIASES,COMMANDS,OPTIONS,GLOBAL OPTIONS,EXAMPLES", order, ",")
    for (i = 1; i <= n; i++) if (order[i] in body) printf ".SH %s\n%s", order[i], body[order[i]]
}
