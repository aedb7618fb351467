"""The status that the pair service of a box would write."""


def pair_status(state="protected", reason="", *, box="a", active="a", addresses=("192.0.2.10",)):
    def row(letter):
        role = "active" if letter == active else "standby"
        return {"box": letter, "role": role, "hostname": f"line-{letter}", "version": "1.0"}

    return {
        "state": state,
        "reason": reason,
        "addresses": list(addresses),
        "can_switch": state == "protected",
        "this": row(box),
        "other": row("b" if box == "a" else "a"),
    }
