"""Compares our records with Debezium's."""


def differences(ours, javas, path=""):
    if isinstance(ours, dict) and isinstance(javas, dict):
        for name in dict.fromkeys([*ours, *javas]):
            yield from differences(ours.get(name, "absent"), javas.get(name, "absent"), f"{path}.{name}")
    elif isinstance(ours, list) and isinstance(javas, list) and len(ours) == len(javas):
        for one, other in zip(ours, javas, strict=True):
            yield from differences(one, other, f"{path}[{one.get('field', '') if isinstance(one, dict) else ''}]")
    elif ours != javas:
        yield f"{path}: {str(ours)[:300]}, not {str(javas)[:300]}"
