from gateway.manage.operations import users


def test_a_call_leaves_out_default_values() -> None:
    assert users.add.arguments("ann", "", None) == {"name": "ann"}
    assert users.add.arguments("ann", "x", role="device") == {"name": "ann", "password": "x", "role": "device"}
