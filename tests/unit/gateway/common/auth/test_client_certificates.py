import json

from gateway.common.auth.ca import INDEX, Issued
from gateway.common.auth.client_certificates import certificate_ends, issued_in

OLD = Issued("1", "press", False, (), 0, 100, 0)
RENEWED = OLD._replace(serial="2", expires=900)


def test_renewed_certificate_counts_only_once_the_device_presents_it():
    assert certificate_ends([OLD, RENEWED], {"press": 100}, ()) == {"press": 100}
    assert certificate_ends([OLD, RENEWED], {"press": 900}, ()) == {"press": 900}


def test_certificate_of_another_ca_counts_but_no_revoked_one_and_none_of_a_removed_user():
    assert certificate_ends([OLD._replace(revoked=5)], {"press": 100, "oven": 7, "gone": 8}, {"gone"}) == {"oven": 7}


def test_the_latest_certificate_counts_for_a_client_that_has_presented_none():
    assert certificate_ends([OLD, RENEWED], {}, ()) == {"press": 900}
    assert certificate_ends([OLD, RENEWED._replace(revoked=5)], {}, ()) == {}


def test_a_changed_index_is_read_again_without_its_servers(tmp_path):
    assert issued_in(tmp_path) == []
    (tmp_path / INDEX).write_text(json.dumps([OLD._asdict(), OLD._replace(server=True)._asdict()]))
    assert issued_in(tmp_path) == [OLD]
